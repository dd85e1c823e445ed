#!/usr/bin/env bash
# Copies the strings of Redis, with their TTLs, and names the keys that it skips. Keys must have no newline or zero
# byte. It needs redis-cli 6.2 or later.
set -eo pipefail

redis-cli -e --scan | while IFS= read -r key; do
  type=$(redis-cli -e type "$key")
  [ "$type" = string ] || { echo "skipped $key: its type is $type" >&2; continue; }
  value=$(redis-cli -e --raw get "$key" | head -c -1 | base64 -w0)
  ttl=$(redis-cli -e ttl "$key")
  case $ttl in
    -2) continue ;;  # gone since the scan
    -1) expiry= ;;
    *) expiry=",\"expires_in\":$ttl" ;;
  esac
  printf '{"key":"%s","value":"%s"%s}\n' "$(printf %s "$key" | base64 -w0)" "$value" "$expiry"
done > redis.ndjson
vikdb import redis.ndjson
