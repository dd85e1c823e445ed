#!/bin/sh
# Proves that an archive can be restored: it verifies the archive, starts a node from it, and lists the keys with a
# prefix. It does not touch the running cluster. For a bucket, first export its RCLONE_CONFIG_… variables.
#
#     restore-drill.sh ARCHIVE PREFIX [FLAG OF `vikdb restore`…]
set -e

umask 077
archive=${1:?name the archive} prefix=${2?name a prefix to list}
shift 2
# 3 means intact, but with gaps.
vikdb backup -verify "$archive" || [ $? = 3 ]
# This fails if the directory exists, so that the end deletes nothing else.
mkdir drill
vikdb restore "$archive" -data-dir drill "$@"
# The restored node enforces the cluster's access tokens, so it gets a root token of its own.
echo "root.$(vikdb secret)" >drill.token
vikdb -addr localhost:8090 -data-dir drill -root-token-file drill.token 2>drill.log &
keys=$(vikdb scan -prefix "$prefix" -endpoints http://localhost:8090 -token-file drill.token) || { kill $!; exit 1; }
kill $! && wait $!
rm -r drill drill.token drill.log
printf '%s\n' "${keys:?the restored state has no key with that prefix}"
