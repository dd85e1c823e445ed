#!/usr/bin/env bash
# Copies keys.ndjson, the output of `vikdb export`, to etcd. Each key with a TTL gets a lease of its own.
# It skips keys that have a lease or have expired, and stops at a key that has a zero byte or ends with a newline.
set -eo pipefail

jq -r 'select(.lease == null and .expires_in != 0) | "\(.expires_in) \(.key) \(.value)"' keys.ndjson |
while read -r ttl encoded value; do
  key=$(echo "$encoded" | base64 -d)
  [ "$(printf %s "$key" | base64 -w0)" = "$encoded" ] || { echo "cannot copy the key $encoded" >&2; exit 1; }
  lease=0
  [ "$ttl" = null ] || lease=$(etcdctl lease grant "$ttl" | cut -d ' ' -f 2)
  if [ "$value" ]; then
    echo "$value" | base64 -d | etcdctl put --lease "$lease" -- "$key"
  else
    etcdctl put --lease "$lease" -- "$key" ''
  fi
done
