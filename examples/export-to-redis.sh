#!/usr/bin/env bash
# Copies keys.ndjson, the output of `vikdb export`, to Redis.
# It skips keys that have a lease or have expired, and stops at a key that has a zero byte or ends with a newline.
set -eo pipefail

jq -r 'select(.lease == null and .expires_in != 0) | "\(.expires_in) \(.key) \(.value)"' keys.ndjson |
while read -r ttl encoded value; do
  key=$(echo "$encoded" | base64 -d)
  [ "$(printf %s "$key" | base64 -w0)" = "$encoded" ] || { echo "cannot copy the key $encoded" >&2; exit 1; }
  if [ "$ttl" = null ]; then
    echo "$value" | base64 -d | redis-cli -e -x set "$key"
  else
    echo "$value" | base64 -d | redis-cli -e -x setex "$key" "$ttl"
  fi
done
