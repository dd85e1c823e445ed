#!/bin/sh
# Counters, locks, queues and more with curl. Run this script in an empty directory, against the cluster of `make run`
# and with `vikdb` on the PATH. Lines that begin with "#>" show what it prints.
#
# To stay short, the functions ask one node and set no timeout, so they hang while that node is frozen. A function that
# can answer "no", as for a missing key or an empty queue, does so with status 1, and returns 2 if a request fails.
node=http://localhost:8080

# prints the value and saves its version in ./etag
read_key() {
  echo unknown >etag   # a write rejects this, whereas curl would omit an empty condition
  code=$(curl -sS -D head -o value -w '%{http_code}' "$node/raw/$1") || return 2
  [ "$code" = 404 ] && grep -q key_not_found value && return 1
  [ "$code" = 200 ] || { cat value >&2; return 2; }
  cat value
  tag=$(grep -i '^etag:' head) || { echo "a proxy has dropped the ETag" >&2; return 2; }
  echo "$tag" | cut -d ' ' -f 2 | tr -d '\r' >etag
}

# write_key KEY VALUE CONDITION [PARAMETER] prints the status code
write_key() {
  curl -sS -o answer -w '%{http_code}' -X PUT "$node/raw/$1?forward=true${4:+&$4}" -H "$3" --data-raw "$2"
}

write_key greeting hello 'If-None-Match: *'; echo
write_key greeting goodbye 'If-None-Match: *'; echo
read_key greeting; echo
#> 200
#> 412
#> hello

### Counters
increment() {   # increment KEY [PARAMETER] prints the new number
  reply=$(curl -fsS -X POST "$node/raw/$1?increment=1${2:+&$2}") || return 2
  echo "$reply" | sed 's/.*"number":\([-0-9]*\).*/\1/'
}

increment visits
increment visits
#> 1
#> 2

### Compare and swap

# The second write below gets 412, because the first has changed the key's version. A real program would then read the
# key again, and retry.
old=$(read_key greeting)
write_key greeting "$old, world" "If-Match: $(cat etag)"; echo
write_key greeting "$old, moon" "If-Match: $(cat etag)"; echo
#> 200
#> 412

### Exactly-once writes

# The function `once` retries a request with the same idempotency key, so that it takes effect exactly once. Use it in
# place of `curl` for a counter that must be exact.
once() {
  key=slot.$(od -An -N16 -tx1 /dev/urandom | tr -d ' ').1.$(od -An -N8 -tx1 /dev/urandom | tr -d ' ')
  curl --retry 20 --retry-delay 1 --retry-all-errors -H "Idempotency-Key: $key" "$@"
}

once -s -X PUT "$node/raw/orders/7" -d paid -o answer -w '%{http_code}'; echo
#> 200

### A lock

# Creating the key acquires the lock. Its version is the fencing token.
create_key() {   # create_key KEY VALUE [PARAMETER]
  code=$(write_key "$1" "$2" 'If-None-Match: *' "$3") || return 2
  [ "$code" = 412 ] && return 1
  [ "$code" = 200 ] || { cat answer >&2; return 2; }
}
lock() {   # prints the fencing token
  create_key "locks/$1" "$2" && sed 's/.*"version":\([0-9]*\).*/\1/' answer
}
unlock() {
  curl -sS -o /dev/null -w '%{http_code}' -X DELETE "$node/raw/locks/$1?forward=true" -H "If-Match: \"$2\""
}

token=$(lock backup me) && echo "mine"
lock backup you; [ $? = 1 ] && echo "taken by $(read_key locks/backup)"
unlock backup "$token"; echo
lock backup you >/dev/null && echo "yours"
#> mine
#> taken by me
#> 200
#> yours

# To wait for a lock, long-poll its key:
await_change() {
  sleep 1   # the requests may fail at once, and the caller must not spin
  read_key "$1" >/dev/null && curl -s -o answer -H "If-None-Match: $(cat etag)" "$node/raw/$1?wait=30"
}

read_key locks/backup >/dev/null; token=$(tr -d '"' <etag)
(sleep 2; unlock backup "$token" >/dev/null) &
until lock backup me >/dev/null; do await_change locks/backup; done; echo "mine again"
#> mine again

# A lease releases the lock if its holder crashes. The holder must renew it while it works, and stop before it can
# expire even if a renewal hangs. `vikdb lock` does both. These functions only show the requests: without a fencing
# token they are not safe.
grant() {   # grant SECONDS prints the lease id
  reply=$(curl -fsS "$node/lease" -H 'Content-Type: application/json' -d "{\"ttl\": $1}") || return 2
  echo "$reply" | sed 's/.*"id":\([0-9]*\).*/\1/'
}
renew() {
  reply=$(curl -fsS "$node/lease/renew" -H 'Content-Type: application/json' -d "{\"ids\": [$1]}") || return 2
  echo "$reply" | grep -q '"gone":\[\]'
}

lease=$(grant 5)
write_key locks/report first 'If-None-Match: *' "lease=$lease"; echo
renew "$lease" && echo "still mine"
until lock report second >/dev/null; do await_change locks/report; done; echo "lease expired"
#> 200
#> still mine
#> lease expired

### Leader election

# Do not build an election from `curl`, because a leader must stop in time when it cannot renew its lease. Run each
# candidate under `vikdb lock`, with its address as the lock's value:
vikdb lock leader -value 10.0.0.7:80 -- sleep 60 &
alpha=$!
until read_key leader; do sleep 0.2; done; echo " leads"

vikdb lock leader -value 10.0.0.8:80 -- sleep 60 &
beta=$!
kill $alpha
until [ "$(read_key leader)" = 10.0.0.8:80 ]; do sleep 0.2; done; read_key leader && echo " leads"
kill $beta; wait
#> 10.0.0.7:80 leads
#> 10.0.0.8:80 leads

### A queue

# Producers write keys that sort in queue order. A consumer reads the first key, and takes that job by deleting the key
# on the condition that it is unchanged. The delete has an idempotency key, so the consumer can retry it until it knows
# whether it got the job. A page can be empty although more keys follow, so the consumer reads on until it finds a key
# or has seen the last page.
read_page() {   # read_page PATH sets $keys, in Base64, and the path $next, which is empty after the last page
  page=$(curl -fsS "$node$1") || return 2
  echo "$page" | grep -q '"items":' || { echo "not a page: $page" >&2; return 2; }
  keys=$(echo "$page" | grep -o '"key":"[^"]*"' | cut -d '"' -f 4)
  next=$(echo "$page" | sed -n 's/.*"next_path":"\([^"]*\)".*/\1/p')
}
take() {
  while :; do
    keys="" next='/kv/range?prefix=queue/&limit=1&keys_only=true'
    while [ -z "$keys" ] && [ "$next" ]; do read_page "$next" || return; done
    [ "$keys" ] || return 1
    item=$(echo "$keys" | base64 -d)
    value=$(read_key "$item")
    case $? in
      1) sleep 0.2; continue ;;   # another consumer was faster
      2) return 2 ;;
    esac
    deleted=$(once -sS -o answer -w '%{http_code}' -X DELETE "$node/raw/$item?forward=true" -H "If-Match: $(cat etag)")
    case $deleted in
      200) printf '%s\n' "$value"; return ;;
      412) sleep 0.2 ;;
      *) printf 'status %s: %s may have left the queue: %s\n' "$deleted" "$item" "$value" >&2; return 2 ;;
    esac
  done
}

write_key queue/0001 'first job' 'If-None-Match: *' >/dev/null
write_key queue/0002 'second job' 'If-None-Match: *' >/dev/null
take
take
take; [ $? = 1 ] && echo "empty"
#> first job
#> second job
#> empty

# An idle consumer watches from the version at which the queue was empty:
await_item() {
  sleep 1
  read_page '/kv/range?prefix=queue/&limit=1&keys_only=true' || return
  since=$(echo "$page" | sed 's/.*"index":\([0-9]*\).*/\1/')
  [ "$keys$next" ] || curl -sS -o answer "$node/kv/watch?prefix=queue/&since=$since&keys_only=true&wait=30"
}

(sleep 2; write_key queue/0003 'third job' 'If-None-Match: *' >/dev/null) &
until take; do await_item; done
#> third job

### Several keys at once

# This transaction transfers 30 between two accounts if neither has changed:
b64() { printf %s "$1" | base64; }
txn() { curl -fsS -X POST "$node/kv/txn?forward=true" -H 'Content-Type: application/json' -d "$1"; }

write_key alice 100 'If-None-Match: *' >/dev/null
write_key bob 0 'If-None-Match: *' >/dev/null
read_key alice >/dev/null; alice=$(tr -d '"' <etag)
read_key bob >/dev/null; bob=$(tr -d '"' <etag)
txn "{\"if\": [{\"key\": \"$(b64 alice)\", \"target\": \"version\", \"value\": $alice},
              {\"key\": \"$(b64 bob)\", \"target\": \"version\", \"value\": $bob}],
      \"then\": [{\"op\": \"put\", \"key\": \"$(b64 alice)\", \"value\": \"$(b64 70)\"},
                {\"op\": \"put\", \"key\": \"$(b64 bob)\", \"value\": \"$(b64 30)\"}]}" |
  grep -o '"succeeded":true'
#> "succeeded":true

### Job claims

# A worker claims a job by creating a key with a TTL. If the worker fails, its claim expires and another worker gets the
# job. A worker that needs more time extends its claim with `touch`.
claim() {   # prints the claimed job
  next='/kv/range?prefix=jobs/&keys_only=true'
  while [ "$next" ]; do
    read_page "$next" || return
    for item in $keys; do
      job=$(printf %s "$item" | base64 -d)
      create_key "claims/$job" me ttl=5
      case $? in
        0) echo "$job"; return ;;
        2) return 2 ;;
      esac
    done
  done
  return 1
}

write_key jobs/mail 'to everybody' 'If-None-Match: *' >/dev/null
claim
claim; [ $? = 1 ] && echo "nothing to do"
until claim; do sleep 0.2; done
#> jobs/mail
#> nothing to do
#> jobs/mail

### Rate limiting

# The first request sets the counter's expiry; later requests keep it:
allow() {   # allow WHO COUNT SECONDS
  count=$(increment "limits/$1" "ttl=$3") && [ "$count" -le "$2" ]
}

for _ in 1 2 3; do
  allow ada 2 60
  case $? in
    0) echo "welcome" ;;
    1) echo "throttled" ;;
  esac
done
#> welcome
#> welcome
#> throttled

### Follow a configuration

# To reload a program, use `vikdb watch -state`. Over HTTP, read the keys, then watch from the version in the response's
# `index`, so that you miss nothing:
write_key config/colour red 'If-None-Match: *' >/dev/null
index=$(read_page '/kv/range?prefix=config/' && echo "$page" | sed 's/.*"index":\([0-9]*\).*/\1/')
(sleep 1; write_key config/colour blue 'If-Match: *' >/dev/null) &
changes=$(curl -fsS "$node/kv/watch?prefix=config/&since=$index&wait=30") &&
  echo "$changes" | grep -o '"value":"[^"]*"' | cut -d '"' -f 4 | base64 -d && echo
#> blue
