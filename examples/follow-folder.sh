#!/bin/sh
# Follows the folder app/ with curl alone. It saves each new state in state.json, and keeps working after an outage.
# It pauses after every request, or it would spin behind a proxy that drops the ETag header.
while true; do
  reply=$(curl -sS -m 40 -H "If-None-Match: $etag" -D head -o body -w '%{http_code} %{content_type}' \
    'http://localhost:8080/raw/app/?wait=30') || reply=failed
  case $reply in
    '200 application/json'*)
      etag=$(grep -i '^etag:' head | cut -d ' ' -f 2 | tr -d '\r')
      previous=$state; state=$(cat body)
      [ "$state" = "$previous" ] || { mv body state.json; cat state.json; } ;;
    304* | failed) ;;
    *) echo "$reply" >&2; cat body >&2; etag= ;;
  esac
  sleep 1
done
