# Client generators read less of JSON Schema than validators do. For their sake:
#
# - A `oneOf` or `anyOf` that only constrains a type is wrapped in `allOf`, so that it is not taken for a union.
# - A schema that renames another or adds fields to it uses `allOf`, because keywords beside `$ref` are ignored.
# - An optional `const: true` also has `type: boolean`.
# - Responses to `HEAD` have no `content`. Nor has `/openapi.yaml`, because its media type is not supported.
openapi: 3.1.0
info:
  title: VikDB
  version: "0.12.0"
  summary: A replicated key-value store.
  description: |
    Keys and values are bytes, encoded as Base64 except under `/raw/`. Any node serves reads. Followers redirect or
    forward writes to the leader. A field named `index`, and `id` in a watch, is a version.

    Later releases may add response fields. Unknown or duplicate request fields and unknown parameters return 400,
    except that a `GET` that takes no parameters ignores them. Configurable limits are shown with their defaults.

    The routes of etcd's JSON gateway (`/version` and those under `/v3`) follow etcd's own description, as far as
    docs/etcd.md says. These differences are rarely met:

    - A lease `ID` that is negative or at least 2^53 has another id in the native API.
    - A transaction with nested comparisons, comparisons of leases, `ignore_value` or `ignore_lease` reads its keys
      first. If other writes interfere 32 times in a row, it fails with code 14.
    - A transaction is rejected if one of its nested transactions puts a key and another deletes it.
    - A request to `watch` may have up to 64 messages, and events start only when its body has ended. A watch from too
      old a revision is cancelled together with the others of its request. So is one with `prev_kv` whose previous
      values are no longer in history, or exceed 8 MiB in one revision.
    - `progress_notify` reports every 5 to 10 s. A watch with `Grpc-Metadata-hasleader: true` ends with code 14 once its
      node has had no majority for 30 s.
    - A request for a lock without a lease gets one of 60 seconds. If its client leaves just as it gets the lock, the
      node releases the lock if it can, and otherwise the lock stays until its lease ends.
    - `kv/compaction` hides older revisions from `/v3`, but frees no space and keeps history.
    - If a request has several errors, VikDB may report a different one than etcd would.

    On every other path:

    - An unknown path returns 404 `path_not_found`. An unsupported method returns 405 `method_not_allowed` with `Allow`.
    - Every response has `Date` and `Cache-Control: no-cache`.
    - Clients other than browsers may omit `Content-Type: application/json` or send the form type, as `curl -d` does.
    - A field of a request may be `null`, which counts as leaving it out. The schemas do not repeat that. Only the
      `by` of an increment, and the bounds of a `delete_range` without a `prefix`, may not be `null`.
    - Pages from `-allowed-origins` get CORS headers, and 204 for an `OPTIONS` preflight, which needs no access token
      and allows `Authorization`.
    - A request that takes no body discards one, but an admin request returns 400 if its body has fields.
    - An unescaped `;` in a query returns 400, because some clients use it as a separator.
    - Admin requests must come from the node's own machine, or have an admin token. If `-admin-addr` is set, they are
      accepted only at that address, which also serves the rest of the API.
    - While access tokens are enforced, requests need one with sufficient rights, as docs/security.md says. Admin
      requests then need the right `admin` even on the node's own machine.

    While access tokens are enforced:

    - The probes, `/ui`, `/openapi.yaml`, CORS preflights, and etcd's `/version`, member list and `auth` routes stay open
      to all. Some of them reveal the members' addresses.
    - A transaction needs the rights for both `then` and `else`, whichever runs. The rights for a lock's key also let a
      client wait for that lock.
    - Only admins, and the access token that granted a lease, can see it, renew it, end it or attach keys. If a lease
      was granted without an access token, any client can renew it and attach keys to it.
    - Idempotency keys and pinned states belong to their access token, and not to a later one with the same name.
    - An admin token cannot delete itself, give up its right `admin`, or drop the secret that it is using.

    Against DNS rebinding, an admin request's `Host` must be `localhost`, an IP address, one of the node's own names or
    in `-allowed-hosts`. Over plain HTTP, and unless access tokens are enforced, the same goes for every request of a
    browser: one that has `Accept-Language`, but no `Sec-Fetch-Mode`. A request with `Forwarded`, `X-Forwarded-*`,
    `X-Real-IP` or `Via` never counts as coming from the node's own machine.

    On every connection:

    - `Expect: 100-continue` gets an immediate 100, redirect or rejection. `Upgrade` is ignored.
    - A `Content-Length` with a leading zero returns 400, because a proxy may read it as octal.
    - Some legal but unusual whitespace returns 400, such as a tab after the value of `Content-Length`.
    - If a request is rejected before its body arrives, the node responds immediately. It then drains up to 32 MiB at
      the usual minimum rate, so that the client sees the response instead of a reset.
    - After the first 1,000 chunks of a body, chunks must average 8 bytes, because tiny chunks are expensive. Otherwise
      the request gets 400.
    - Pipelined requests are served one at a time, in order, taking turns with other connections.
    - A stopping node rejects new connections. It closes open ones after their next response (`Connection: close`) or
      after half a second of idleness.
  license:
    name: Apache License 2.0
    identifier: Apache-2.0
servers:
  - url: /
    description: The node that serves this document.
# An access token is optional unless the mode is `enforce`.
security:
  - {}
  - bearer: []
  - basic: []
tags:
  - name: keys
    description: Reading and writing keys.
  - name: leases
    description: Groups of keys that expire together unless their lease is renewed.
  - name: node
    description: Status and maintenance of one node.
  - name: cluster
    description: Membership and leadership.
  - name: tokens
    description: Access tokens. Followers forward changes to the leader, and `Idempotency-Key` is ignored.

paths:
  /kv/{key}:
    parameters:
      - $ref: "#/components/parameters/Key"
    put:
      operationId: putKey
      tags: [keys]
      summary: Store a key
      parameters:
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatchAny"
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [value]
              additionalProperties: false
              description: |
                At most one of `ttl`, `lease` and `keep_ttl` may be set. Without any, the key becomes permanent. A key
                belongs to at most one lease, so a put with another lease moves it. A lease holds up to 1,000 keys;
                overwritten and deleted keys do not count, although the node may take a while to notice them.
              maxProperties: 2
              properties:
                value: {$ref: "#/components/schemas/Value"}
                ttl: {$ref: "#/components/schemas/TimeToLive"}
                lease: {$ref: "#/components/schemas/LeaseID"}
                keep_ttl: {$ref: "#/components/schemas/KeepTimeToLive"}
            example: {value: bXktdmFsdWU=}
      responses:
        "200": {$ref: "#/components/responses/Stored"}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/LeaseOrKeyNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    get:
      operationId: getKey
      tags: [keys]
      summary: Read a key
      parameters: &readKeyParameters
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
        - &waitParameter
          name: wait
          in: query
          description: |
            Long-poll timeout in seconds, used with `If-None-Match`. Returns 200 when the version changes, 404 when the
            key is deleted, or 304 on timeout. Without `until`, returns immediately if the header or the key is missing.
            Waiting needs a majority.
          schema: {type: integer, minimum: 1, maximum: 300}
        - &untilParameter
          name: until
          in: query
          description: Waits for a missing key to appear, and returns 404 on timeout. Requires `wait`.
          schema: {type: string, enum: [exists]}
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      responses:
        "200":
          description: "The value. With `expires_in`, the response has `Cache-Control: no-store`."
          headers: &readKeyHeaders
            ETag: {$ref: "#/components/headers/ETag"}
            Vik-Expires-In: {$ref: "#/components/headers/ExpiresIn"}
            Vik-Lease: {$ref: "#/components/headers/Lease"}
          content:
            application/json:
              schema:
                type: object
                required: [success, value, version, index]
                properties:
                  success: {const: true}
                  value: {$ref: "#/components/schemas/Value"}
                  version: {$ref: "#/components/schemas/Version"}
                  expires_in: {$ref: "#/components/schemas/ExpiresIn"}
                  lease: {$ref: "#/components/schemas/LeaseID"}
                  index: {$ref: "#/components/schemas/ReadIndex"}
              example: {success: true, value: bXktdmFsdWU=, version: 2, index: 2}
        "304": {$ref: "#/components/responses/NotModified"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/KeyNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/BeforeHistory"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headKey
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *readKeyParameters
      responses:
        "200":
          description: As for `GET`.
          headers: *readKeyHeaders
        "304": {$ref: "#/components/responses/NotModified"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "404": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "412": {$ref: "#/components/responses/NoBodyPreconditionFailed"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    delete:
      operationId: deleteKey
      tags: [keys]
      summary: Delete a key
      description: Deleting a missing key succeeds.
      parameters: &deleteKeyParameters
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatchAny"
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      responses: &deleteKeyResponses
        "200":
          description: The key is deleted.
          content:
            application/json:
              schema:
                type: object
                required: [success, message, version]
                properties:
                  success: {const: true}
                  message: {type: string}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
                  hint: {$ref: "#/components/schemas/Hint"}
              example: {success: true, message: key deleted successfully, version: 3}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /kv/multi:
    post:
      operationId: writeMany
      tags: [keys]
      summary: Send independent writes together
      description: |
        Each write has its own check of rights, version and outcome, and they run in any order. A status other than 200
        means that none has begun. After a 200, a write without a line has an unknown outcome.
      parameters:
        - $ref: "#/components/parameters/Forward"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: Up to 1 MiB.
              required: [requests]
              additionalProperties: false
              properties:
                requests:
                  type: array
                  maxItems: 256
                  items:
                    description: |
                      An object with `method`, `path` and `idempotency_key`, and optionally `body`, `if_match` and
                      `if_none_match`. It is a put or delete of `/kv/{key}`, or a `/kv/txn` without gets, `previous`,
                      touches or range deletes. Anything else gets a line with status 400.
            example:
              requests:
                - {method: PUT, path: /kv/YQ==, idempotency_key: job-7-a, body: {value: MQ==}}
                - {method: DELETE, path: /kv/Yg==, idempotency_key: job-7-b}
      responses:
        "200":
          description: |
            A JSON line for each write, as soon as it has finished. It has the write's `position`, its `status` and
            `body`, and `retry_after` in seconds if a retry may succeed soon.
          content:
            application/x-ndjson:
              schema: {type: string}
              example: |
                {"position":0,"status":200,"body":{"success":true,"message":"key stored successfully","version":3}}
                {"position":1,"status":200,"body":{"success":true,"message":"key deleted successfully","version":4}}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /kv/batch:
    post:
      operationId: putBatch
      tags: [keys]
      summary: Store several keys atomically
      parameters:
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: |
                Equal numbers of keys and values, up to 8 MiB in total (`-max-batch-bytes`), written as one log entry.
                If a key is repeated, its last value wins. `ttl` applies to all keys.
              required: [keys, values]
              additionalProperties: false
              properties:
                keys:
                  type: array
                  description: 1,000 at most (`-max-batch-pairs`).
                  minItems: 1
                  maxItems: 1000
                  items: {$ref: "#/components/schemas/Key"}
                values:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items: {$ref: "#/components/schemas/Value"}
                ttl: {$ref: "#/components/schemas/TimeToLive"}
            example: {keys: [a2V5MQ==, a2V5Mg==], values: [dmFsdWUx, dmFsdWUy]}
      responses:
        "200":
          description: All pairs are stored.
          content:
            application/json:
              schema:
                type: object
                required: [success, count, version]
                properties:
                  success: {const: true}
                  count: {type: integer, minimum: 1, description: Number of pairs.}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
              example: {success: true, count: 2, version: 4}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /kv/watch:
    get:
      operationId: watch
      tags: [keys]
      summary: Watch for changes
      description: |
        Without `wait`, the response is a stream of JSON objects: one per line, or Server-Sent Events if `Accept`
        includes `text/event-stream`. The last object has the type `end`. A key is reported if it matches any `prefix`
        or `key`; without either, all keys are. `Last-Event-ID` overrides `since`; a `reset` event sets it to
        an id from which no node can resume.
      parameters: &watchParameters
        - name: prefix
          in: query
          description: Only keys with this prefix, percent-encoded or in Base64 (`encoding`). May be repeated.
          schema: {type: array, items: {type: string}}
        - name: key
          in: query
          description: Only this key, percent-encoded or in Base64 (`encoding`). May be repeated.
          schema: {type: array, items: {type: string, minLength: 1}}
        - name: since
          in: query
          description: |
            Start after the log entry with this `id`; the default is now. Also accepts `id@cluster`, the format of the
            `id:` field in Server-Sent Events.
          schema:
            anyOf:
              - {type: integer, minimum: 0, maximum: 4611686018427387904}
              - {type: string, pattern: "^(0|[1-9][0-9]{0,17})@[0-9a-f]{16}$"}
        - name: cluster
          in: query
          description: The `cluster` of the stream that `since` came from.
          schema: {$ref: "#/components/schemas/ClusterToken"}
        - name: initial
          in: query
          description: |
            Sends the current state first, unless the stream can resume from `since`. Cannot be combined with `wait`.
          schema: {type: boolean, default: false}
        - name: keys_only
          in: query
          description: Omits values.
          schema: {type: boolean, default: false}
        - name: wait
          in: query
          description: |
            Long-poll timeout in seconds. Instead of a stream, returns one response with the next changes, or with none
            on timeout.
          schema: {type: integer, minimum: 1, maximum: 300}
        - name: progress
          in: query
          description: |
            A healthy node sends a line at least this often, in seconds; the default is 10. Cannot be combined with
            `wait`.
          schema: {type: integer, minimum: 1, maximum: 60}
        - $ref: "#/components/parameters/Encoding"
      responses:
        "200":
          description: The changes, one object per log entry.
          content:
            application/json:
              schema:
                type: object
                required: [success, id, cluster, events]
                properties:
                  success: {const: true}
                  id: {type: integer, minimum: 0, description: The next `since`.}
                  cluster: {$ref: "#/components/schemas/ClusterToken"}
                  events:
                    type: array
                    items: {$ref: "#/components/schemas/WatchEvent"}
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/WatchLine"}
            text/event-stream:
              schema: {type: string}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410":
          description: |
            `gone`: the changes after `since` were discarded, or `since` is from another cluster or beyond the newest
            entry.
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
                properties: {code: {const: gone}}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headWatch
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *watchParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /kv/range:
    get:
      operationId: getRange
      tags: [keys]
      summary: Read a range of keys, page by page
      parameters: &readRangeParameters
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/Start"
        - $ref: "#/components/parameters/End"
        - $ref: "#/components/parameters/Prefix"
        - name: separator
          in: query
          description: |
            1 to 16 bytes, encoded like `prefix`. Keys that have it after the prefix are grouped into `prefixes`. With
            it, `start` and `end` may narrow the prefix, and `count_only` counts up to `-max-range-limit` per page.
          schema: {$ref: "#/components/schemas/Bound"}
        - name: order
          in: query
          schema: {$ref: "#/components/schemas/Order"}
        - name: keys_only
          in: query
          description: Omits values. Cannot be combined with `count_only`.
          schema: {type: boolean, default: false}
        - name: count_only
          in: query
          description: Returns only the number of keys, up to 100,000. Beyond that, the response has `more`.
          schema: {type: boolean, default: false}
        - name: size
          in: query
          description: Adds `size` and `key_size`. Needs `count_only`, and cannot be combined with `separator`.
          schema: {type: boolean, default: false}
        - name: pages
          in: query
          schema: {$ref: "#/components/schemas/Pages"}
        - name: snapshot
          in: query
          description: |
            Pins the state of the first page for all pages reached through `next_path`. A node pins up to four states,
            each for a minute after its last use, or 10 s if another client needs the slot. Under heavy writes, the
            least recently used states are released early, until one is left or all fit in the memory of three
            memtables. All are released when memory or disk space is low.
          schema: {type: boolean, default: false}
        - name: pin
          in: query
          description: Identifies the state pinned by `snapshot`. Use it only as part of an unmodified `next_path`.
          schema: {type: string, pattern: "^[0-9a-fA-F]+-[0-9a-fA-F]+$"}
        - name: limit
          in: query
          description: Maximum number of items per page (`-max-range-limit`).
          schema: {$ref: "#/components/schemas/PageLimit"}
        - $ref: "#/components/parameters/Encoding"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      responses:
        "200": {$ref: "#/components/responses/Range"}
        "307":
          description: "`other_node`: another node holds the pinned state. Send the same request there."
          headers:
            Location: {$ref: "#/components/headers/Location"}
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
                properties: {code: {const: other_node}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410":
          description: "`gone`: the pinned state was released, so start over; or `at` is before the node's history."
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Failure"
                properties: {code: {const: gone}}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headRange
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *readRangeParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "307": {$ref: "#/components/responses/NoBodyRedirect"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    post:
      operationId: postRange
      tags: [keys]
      summary: Read a range of keys specified in the body
      description: Read-only. An empty object reads from the first key. Fetch further pages from `next_path` with `GET`.
      parameters:
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: |
                Without `separator`, `prefix` cannot be combined with `start_key` or `end_key`. Nor can `keys_only`
                with `count_only`.
              additionalProperties: false
              properties:
                start_key: {$ref: "#/components/schemas/StartKey"}
                end_key: {$ref: "#/components/schemas/EndKey"}
                prefix: {$ref: "#/components/schemas/KeyPrefix"}
                separator:
                  allOf: [{$ref: "#/components/schemas/Base64"}]
                  description: 1 to 16 bytes, in Base64. Keys that have it after the prefix are grouped into `prefixes`.
                  minLength: 4
                  maxLength: 24
                limit: {$ref: "#/components/schemas/PageLimit"}
                order: {$ref: "#/components/schemas/Order"}
                keys_only: {type: boolean, default: false}
                count_only: {type: boolean, default: false}
                pages:
                  oneOf: [{$ref: "#/components/schemas/PastIndex"}, {$ref: "#/components/schemas/Pages"}]
                snapshot: {type: boolean, default: false}
                at:
                  description: An earlier state, as in the query of a `GET`.
                  oneOf: [{$ref: "#/components/schemas/PastIndex"}, {$ref: "#/components/schemas/Point"}]
            example: {start_key: a2V5Mg==, end_key: a2V5NA==}
      responses:
        "200": {$ref: "#/components/responses/Range"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/BeforeHistory"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteRange
      tags: [keys]
      summary: Delete a range of keys, at most 1,000 at a time
      description: An empty `start` or `end` returns 400. Leave it out for a range that is open on that side.
      parameters:
        - $ref: "#/components/parameters/Start"
        - $ref: "#/components/parameters/End"
        - $ref: "#/components/parameters/Prefix"
        - name: all
          in: query
          description: |
            Confirms deleting every key. Without it, an unbounded range or empty prefix returns 400. With it, any other
            range does.
          schema: {type: boolean, default: false}
        - name: limit
          in: query
          description: Maximum number of keys to delete in this request.
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1000}
        - $ref: "#/components/parameters/Encoding"
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      responses:
        "200":
          description: The keys are deleted. If the response has `more`, continue with a `DELETE` to `next_path`.
          content:
            application/json:
              schema:
                type: object
                required: [success, deleted, version]
                properties:
                  success: {const: true}
                  deleted: {type: integer, minimum: 0, maximum: 1000, description: Number of keys.}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
                  more: {$ref: "#/components/schemas/More"}
                  next: {$ref: "#/components/schemas/Next"}
                  next_path: {$ref: "#/components/schemas/NextPath"}
              example: {success: true, deleted: 2, version: 5}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /kv/txn:
    post:
      operationId: runTransaction
      tags: [keys]
      summary: Check, write and read several keys atomically
      description: |
        Atomically runs `then` if all conditions in `if` hold or there are none, and `else` otherwise. Any node serves a
        transaction that has no write in either branch, including one with only `if`.
      parameters:
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
        - name: Vik-Max-Bytes
          in: header
          description: In a transaction without writes, the values beyond this many bytes in total are `omitted`.
          schema: {type: integer, minimum: 0}
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Transaction"}
            example:
              if: [{key: dG9kbw==, target: exists, value: true}]
              then: [{op: delete, key: dG9kbw==, previous: true}, {op: put, key: ZG9pbmc=, value: bWU=}]
              else: [{op: get, key: ZG9pbmc=}]
      responses:
        "200":
          description: The transaction ran.
          content:
            application/json:
              schema:
                type: object
                required: [success, succeeded, results]
                allOf:
                  - oneOf:
                      - required: [version]
                      - required: [index]
                properties:
                  success: {const: true}
                  succeeded: {type: boolean, description: "`true` if `then` was chosen, `false` if `else` was."}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
                  index:
                    $ref: "#/components/schemas/ReadIndex"
                    description: Replaces `version` if neither branch has a write.
                  results:
                    type: array
                    description: One result per operation of the branch that ran.
                    items: {$ref: "#/components/schemas/OperationResult"}
              example:
                success: true
                succeeded: true
                version: 9
                results: [{op: delete, previous: {value: am9i, version: 8, created: 8, writes: 1}}, {op: put}]
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/LeaseOrKeyNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /history:
    get:
      operationId: getHistory
      tags: [keys]
      summary: List the changes to a key or a prefix
      description: |
        Needs either `key` or `prefix`, and the right `history`. Lists changes by key and newest first, without touches
        and deletes of missing keys.
      parameters: &historyParameters
        - $ref: "#/components/parameters/HistoryKey"
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/Start"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/KeysOnly"
        - $ref: "#/components/parameters/Lifetimes"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/Encoding"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
        - name: since
          in: query
          description: Lists only later changes. Without it, the versions of the oldest state are listed too.
          schema: {$ref: "#/components/schemas/Point"}
        - name: deleted
          in: query
          description: Lists only the keys that are deleted, each with its deletion.
          schema: {type: boolean, default: false}
        - name: from
          in: query
          description: The version at which a page continues. Use it only as part of an unmodified `next_path`.
          schema: {$ref: "#/components/schemas/PastIndex"}
        - name: oldest
          in: query
          description: The request gets 410 unless the node's history reaches back to this index.
          schema: {$ref: "#/components/schemas/PastIndex"}
      responses:
        "200": {$ref: "#/components/responses/Revisions"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/BeforeHistory"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headHistory
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *historyParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    delete:
      operationId: forgetHistory
      tags: [cluster]
      summary: Make every node forget earlier states
      description: Admin request. It applies to all keys, and also ends older pinned states and watch positions.
      parameters:
        - name: through
          in: query
          required: true
          description: The oldest state to keep; at most the current index.
          schema: {$ref: "#/components/schemas/PastIndex"}
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /history/diff:
    get:
      operationId: getDifferences
      tags: [keys]
      summary: List the keys whose values differ between two points
      description: Needs either `key` or `prefix`, and the right `history`. Each item is the key's last change.
      parameters: &differenceParameters
        - $ref: "#/components/parameters/HistoryKey"
        - $ref: "#/components/parameters/Prefix"
        - $ref: "#/components/parameters/Start"
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/KeysOnly"
        - $ref: "#/components/parameters/Lifetimes"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/Encoding"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
        - name: since
          in: query
          required: true
          description: The earlier state.
          schema: {$ref: "#/components/schemas/Point"}
      responses:
        "200": {$ref: "#/components/responses/Revisions"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/BeforeHistory"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headDifferences
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *differenceParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /lease:
    post:
      operationId: grantLease
      tags: [leases]
      summary: Grant a lease
      description: |
        The lease expires unless it is renewed in time, and its keys are then deleted. Followers forward writes under
        `/lease` to the leader. A replayed grant does not renew its lease.
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [ttl]
              additionalProperties: false
              properties:
                ttl: {$ref: "#/components/schemas/TimeToLive"}
            example: {ttl: 30}
      responses:
        "200":
          description: The lease is granted.
          content:
            application/json:
              schema:
                type: object
                required: [success, id, ttl, renew_in]
                properties:
                  success: {const: true}
                  id: {$ref: "#/components/schemas/LeaseID"}
                  ttl: {$ref: "#/components/schemas/TimeToLive"}
                  renew_in: {$ref: "#/components/schemas/RenewIn"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
              example: {success: true, id: 812, ttl: 30, renew_in: 10}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    get:
      operationId: getLeases
      tags: [leases]
      summary: List leases, page by page
      parameters: &leasesParameters
        - name: from
          in: query
          description: The first id of the page.
          schema: {type: integer, minimum: 0, maximum: 4611686018427387904}
        - name: limit
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1000}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      responses:
        "200":
          description: The leases, ordered by id. While access tokens are enforced, only admins see those of others.
          content:
            application/json:
              schema:
                type: object
                required: [success, leases, index]
                properties:
                  success: {const: true}
                  leases:
                    type: array
                    items: {$ref: "#/components/schemas/Lease"}
                  index: {$ref: "#/components/schemas/ReadIndex"}
                  next_path: {$ref: "#/components/schemas/NextPath"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headLeases
      tags: [leases]
      summary: Same as `GET`, without the body
      parameters: *leasesParameters
      responses: &headLeasesResponses
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /lease/renew:
    post:
      operationId: renewLeases
      tags: [leases]
      summary: Renew leases
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [ids]
              additionalProperties: false
              properties:
                ids:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items: {$ref: "#/components/schemas/LeaseID"}
            example: {ids: [812, 813]}
      responses:
        "200":
          description: Leases in `renewed` have their full time to live again. Leases in `gone` have ended.
          content:
            application/json:
              schema:
                type: object
                required: [success, renewed, gone]
                properties:
                  success: {const: true}
                  renewed: {type: array, items: {$ref: "#/components/schemas/LeaseID"}}
                  gone: {type: array, items: {$ref: "#/components/schemas/LeaseID"}}
                  renew_in: {$ref: "#/components/schemas/RenewIn"}
              example: {success: true, renewed: [812], gone: [813], renew_in: 10}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /lease/{id}:
    parameters:
      - name: id
        in: path
        required: true
        schema: {$ref: "#/components/schemas/LeaseID"}
    get:
      operationId: getLease
      tags: [leases]
      summary: Get a lease's remaining time and keys
      parameters: &leaseParameters
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      responses:
        "200":
          description: The lease, without the keys that the caller may not read.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Lease"
                  - required: [success, keys, index]
                    properties:
                      success: {const: true}
                      keys:
                        type: array
                        items: {$ref: "#/components/schemas/Key"}
                      index: {$ref: "#/components/schemas/ReadIndex"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headLease
      tags: [leases]
      summary: Same as `GET`, without the body
      parameters: *leaseParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "404": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    delete:
      operationId: endLease
      tags: [leases]
      summary: Revoke a lease and delete its keys
      parameters:
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      responses:
        "200":
          description: The lease is revoked.
          content:
            application/json:
              schema:
                type: object
                required: [success, deleted, version]
                properties:
                  success: {const: true}
                  deleted: {type: integer, minimum: 0, maximum: 1000, description: Number of keys.}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
              example: {success: true, deleted: 2, version: 813}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/LeaseNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /raw/{key}:
    parameters:
      - name: key
        in: path
        required: true
        description: |
          The key, percent-encoded, up to 4,096 bytes (`-max-key-bytes`). Empty, `.` and `..` segments return 400
          however they are encoded, because clients and proxies rewrite them. Write a leading, trailing or repeated
          slash as `%2F`; other slashes need no escaping.
        schema: {type: string, minLength: 1, maxLength: 4096, not: {enum: [., ..]}}
        example: photos/1.jpg
    put:
      operationId: putRaw
      tags: [keys]
      summary: Store a key, with the body as its value
      description: |
        At most one of `ttl`, `lease` and `keep_ttl` may be set. Without any, the key becomes permanent. A key belongs
        to at most one lease, so a put with another lease moves it. A lease holds up to 1,000 keys; overwritten and
        deleted keys do not count, although the node may take a while to notice them.
      parameters:
        - name: ttl
          in: query
          schema: {$ref: "#/components/schemas/TimeToLive"}
        - name: lease
          in: query
          schema: {$ref: "#/components/schemas/LeaseID"}
        - name: keep_ttl
          in: query
          schema: {$ref: "#/components/schemas/KeepTimeToLive"}
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatchAny"
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      requestBody:
        description: Up to 1 MiB (`-max-value-bytes`). Any `Content-Type` is accepted, but it is not stored.
        content:
          application/octet-stream:
            schema: {type: string, format: binary, maxLength: 1048576}
            example: my-value
      responses:
        "200": {$ref: "#/components/responses/Stored"}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/LeaseOrKeyNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    post:
      operationId: incrementRaw
      tags: [keys]
      summary: Add to a counter
      description: A missing key counts as 0. `ttl` applies only if the key is created.
      parameters:
        - name: increment
          in: query
          required: true
          schema: {$ref: "#/components/schemas/CounterNumber"}
        - name: ttl
          in: query
          schema: {$ref: "#/components/schemas/TimeToLive"}
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatchAny"
        - $ref: "#/components/parameters/Forward"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/IdempotencySince"
      responses:
        "200":
          description: The counter's new value.
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
          content:
            application/json:
              schema:
                type: object
                required: [success, number, version]
                properties:
                  success: {const: true}
                  number: {$ref: "#/components/schemas/CounterNumber"}
                  version: {$ref: "#/components/schemas/Version"}
                  replayed: {$ref: "#/components/schemas/Replayed"}
              example: {success: true, number: 5, version: 12}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "410": {$ref: "#/components/responses/IdempotencyKeyForgotten"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "422": {$ref: "#/components/responses/IdempotencyKeyReused"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    get:
      operationId: getRaw
      tags: [keys]
      summary: Read a key, with its value as the body
      description: |
        A path that ends with an unescaped slash reads all keys with that prefix instead, as one JSON object, for up to
        10,000 keys and 8 MiB. Its `ETag` is a digest and no version, and `until` does not apply. A key or value that is
        not UTF-8 returns 409.

        A value is labelled `application/json` if it is valid JSON and `Accept` names that type. No other type is used.
      parameters: &readRawParameters
        - $ref: "#/components/parameters/At"
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
        - *waitParameter
        - *untilParameter
        - name: format
          in: query
          description: |
            For a folder: returns the list that Prometheus's `http_sd_configs` reads. Each key's value is a target, with
            the labels `__meta_vikdb_key` and `__meta_vikdb_folder`. A value that is not `HOST:PORT` becomes a target
            that is always down, with its key as the label `instance`.
          schema: {type: string, enum: [prometheus]}
        - $ref: "#/components/parameters/IfMatch"
        - $ref: "#/components/parameters/IfNoneMatch"
      responses:
        "200":
          description: The value.
          headers: &readRawHeaders
            ETag: {$ref: "#/components/headers/ETag"}
            Vik-Index:
              description: Version of the state that the read saw.
              required: true
              schema: {$ref: "#/components/schemas/Index"}
            Vik-Expires-In: {$ref: "#/components/headers/ExpiresIn"}
            Vik-Lease: {$ref: "#/components/headers/Lease"}
            Cache-Control:
              description: Also includes `no-transform`.
              required: true
              schema: {type: string}
            X-Content-Type-Options:
              required: true
              schema: {const: nosniff}
            Content-Security-Policy:
              description: Prevents a value that contains a web page from acting with this server's origin.
              required: true
              schema: {type: string}
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
              example: my-value
            application/json:
              schema: {description: "A folder's object or targets, or a value that is JSON."}
              example: {config/db: pg1, config/mode: live}
        "304": {$ref: "#/components/responses/NotModified"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/KeyNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "410": {$ref: "#/components/responses/BeforeHistory"}
        "412": {$ref: "#/components/responses/PreconditionFailed"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headRaw
      tags: [keys]
      summary: Same as `GET`, without the body
      parameters: *readRawParameters
      responses:
        "200":
          description: As for `GET`.
          headers: *readRawHeaders
        "304": {$ref: "#/components/responses/NotModified"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "404": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "409": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "412": {$ref: "#/components/responses/NoBodyPreconditionFailed"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    delete:
      operationId: deleteRaw
      tags: [keys]
      summary: Delete a key
      parameters: *deleteKeyParameters
      responses: *deleteKeyResponses

  /health:
    get:
      operationId: getHealth
      tags: [node]
      security: []
      summary: Get the node's health and storage sizes
      responses:
        "200":
          description: The node can serve.
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Health"
                properties: {status: {const: healthy}}
              example: {status: healthy, memtable_size: 168, wal_size: 67108864, sstable_count: 0, role: leader}
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503":
          description: The node cannot serve; `error` says why.
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Health"
                properties: {status: {const: unhealthy}}
                required: [error]
    head:
      operationId: headHealth
      tags: [node]
      security: []
      summary: Same as `GET`, without the body
      responses: &headHealthResponses
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBody"}

  /livez:
    get:
      operationId: getLivez
      tags: [node]
      security: []
      summary: Liveness probe
      responses:
        "200":
          description: The node is running.
          headers: &livezHeaders
            Vik-Level:
              description: The cluster level.
              required: true
              schema: {type: integer, minimum: 1}
          content:
            text/plain:
              schema: {type: string}
              example: "ok running\n"
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503":
          description: The node has failed, or its loop has stalled for 5 s.
          content:
            text/plain:
              schema: {type: string}
    head:
      operationId: headLivez
      tags: [node]
      security: []
      summary: Same as `GET`, without the body
      responses:
        "200":
          description: As for `GET`.
          headers: *livezHeaders
        "400": {$ref: "#/components/responses/NoBody"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBody"}

  /readyz:
    get:
      operationId: getReadyz
      tags: [node]
      security: []
      summary: Readiness probe
      parameters:
        - name: allow_full_disk
          in: query
          description: With `true`, full disks fail no check. Any other value is ignored.
          schema: {type: string}
      responses:
        "200":
          description: The node is ready for clients. The body has one line per check.
          content:
            text/plain:
              schema: {type: string}
              example: "ok running\nok member\nok leader\nok disk\nok applied\nok majority\n"
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503":
          description: |
            A check failed, and its line says why. For a full disk, it names the file that could not be written.
          content:
            text/plain:
              schema: {type: string}
              example: "ok running\nok member\nfailed leader: no leader is known\nok disk\nok applied\nok majority\n"
    head:
      operationId: headReadyz
      tags: [node]
      security: []
      summary: Same as `GET`, without the body
      responses: *headHealthResponses

  /metrics:
    get:
      operationId: getMetrics
      tags: [node]
      summary: Metrics in the Prometheus text format
      responses:
        "200":
          description: The metrics.
          content:
            text/plain:
              schema: {type: string}
              example: |
                # HELP vikdb_is_leader Whether this node leads.
                # TYPE vikdb_is_leader gauge
                vikdb_is_leader 1
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headMetrics
      tags: [node]
      summary: Same as `GET`, without the body
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /openapi.yaml:
    get:
      operationId: getDescription
      tags: [node]
      security: []
      summary: This document
      responses:
        "200":
          description: The document, as `application/yaml`.
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headDescription
      tags: [node]
      security: []
      summary: Same as `GET`, without the body
      responses: &headDocumentResponses
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /ui:
    get:
      operationId: getPage
      tags: [node]
      security: []
      summary: A web page that shows the cluster and its keys
      description: Its scripts and styles are under `/ui/`.
      responses:
        "200":
          description: The page.
          content:
            text/html:
              schema: {type: string}
        "400": {$ref: "#/components/responses/BadRequest"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headPage
      tags: [node]
      security: []
      summary: Same as `GET`, without the body
      responses: *headDocumentResponses

  /cluster/status:
    get:
      operationId: getClusterStatus
      tags: [cluster]
      summary: Get the leader and this node's progress
      responses:
        "200":
          description: The state of the cluster, as this node sees it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ClusterStatus"}
              example:
                replication: true
                is_leader: true
                term: 1
                node_id: node1
                role: leader
                leader_id: node1
                leader_address: localhost:8080
                leader_url: http://localhost:8080
                commit_index: 4
                applied_index: 4
                last_index: 4
                first_index: 1
                level: 2
                members:
                  - node_id: node1
                    member_id: f0b14b6c898d6213
                    address: localhost:8081
                    api_address: localhost:8080
                    api_url: http://localhost:8080
                    role: voter
                    leads: true
                peer_security: none
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headClusterStatus
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses: &headClusterStatusResponses
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /cluster/members:
    get:
      operationId: getMembers
      tags: [cluster]
      summary: List the members
      responses:
        "200":
          description: The members. The leader also reports each follower's progress.
          content:
            application/json:
              schema:
                type: object
                required: [success, leader_id, members]
                properties:
                  success: {const: true}
                  leader_id: {$ref: "#/components/schemas/LeaderID"}
                  members:
                    type: array
                    items: {$ref: "#/components/schemas/Member"}
              example:
                success: true
                leader_id: node1
                members:
                  - node_id: node1
                    member_id: f0b14b6c898d6213
                    address: localhost:8081
                    api_address: localhost:8080
                    api_url: http://localhost:8080
                    role: voter
                    leads: true
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headMembers
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses: *headClusterStatusResponses
    post:
      operationId: setMember
      tags: [cluster]
      summary: Add a member, or change its address
      description: Admin request. Wildcard addresses, such as `0.0.0.0`, are rejected.
      parameters:
        - $ref: "#/components/parameters/Forward"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [node_id, address]
              additionalProperties: false
              properties:
                node_id: {$ref: "#/components/schemas/NodeID"}
                address:
                  type: string
                  description: Replication address, `host:port`.
                  maxLength: 300
                  pattern: '^([0-9A-Za-z][0-9A-Za-z._-]{0,252}|\[[0-9A-Fa-f:.]{2,45}\]):[0-9]{1,5}$'
                voter: {type: boolean, default: true, description: "`false`: a new member stays a learner."}
            example: {node_id: node4, address: "localhost:8087"}
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /cluster/members/{id}/promote:
    parameters:
      - $ref: "#/components/parameters/MemberID"
    post:
      operationId: promoteMember
      tags: [cluster]
      summary: Make a learner a voter
      description: Admin request.
      parameters:
        - $ref: "#/components/parameters/Forward"
      responses: &changeOfMemberResponses
        "200": {$ref: "#/components/responses/Changed"}
        "307": {$ref: "#/components/responses/NotLeader"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/MemberNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /cluster/members/{id}/status:
    parameters:
      - $ref: "#/components/parameters/MemberID"
    get:
      operationId: getMemberStatus
      tags: [cluster]
      summary: Get another member's `/cluster/status`
      description: |
        The node relays the request, so clients need to reach only one node. Returns 503 if the member does not respond.
      responses:
        "200":
          description: The state of the cluster, as that member sees it.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ClusterStatus"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/MemberNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headMemberStatus
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses: &headMemberStatusResponses
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "404": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /cluster/members/{id}/metrics:
    parameters:
      - $ref: "#/components/parameters/MemberID"
    get:
      operationId: getMemberMetrics
      tags: [cluster]
      summary: Get another member's `/metrics`
      responses:
        "200":
          description: The metrics of that member.
          content:
            text/plain:
              schema: {type: string}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/MemberNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headMemberMetrics
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses: *headMemberStatusResponses

  /cluster/members/{id}:
    parameters:
      - $ref: "#/components/parameters/MemberID"
    delete:
      operationId: removeMember
      tags: [cluster]
      summary: Remove a member
      description: Admin request. A leader may remove itself; it remains leader until the removal is committed.
      parameters:
        - $ref: "#/components/parameters/Forward"
      responses: *changeOfMemberResponses

  /cluster/leader:
    post:
      operationId: transferLeadership
      tags: [cluster]
      summary: Transfer leadership
      description: |
        Admin request. Transfers leadership to the named voter or, without a name, the most up-to-date one. Returns 200
        once another node is the leader.
      parameters:
        - $ref: "#/components/parameters/Forward"
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                node_id: {$ref: "#/components/schemas/NodeID"}
            example: {node_id: node2}
      responses: *changeOfMemberResponses

  /cluster/state-hash:
    get:
      operationId: getStateHash
      tags: [cluster]
      summary: Hash the whole state
      description: |
        Admin request. The hash covers all data and the membership, so nodes at the same `index` have the same `hash`.
        Requests run one at a time and read all data, which can be slow.
      parameters: &readParameters
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      responses:
        "200":
          description: The hash.
          content:
            application/json:
              schema:
                type: object
                required: [success, hash, index]
                properties:
                  success: {const: true}
                  hash: {type: string, pattern: "^[0-9a-f]{16}$"}
                  index: {$ref: "#/components/schemas/ReadIndex"}
              example: {success: true, hash: 39ca1b9e1fb3a5c5, index: 1004}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headStateHash
      tags: [cluster]
      summary: Same as `GET`, without the body
      parameters: *readParameters
      responses: *headLeasesResponses

  /cluster/check:
    post:
      operationId: startCheck
      tags: [cluster]
      summary: Start a check of all copies
      description: |
        Admin request, which any node forwards to the leader. Each member hashes its state at the returned `version`,
        and rereads its files. It replaces a running check. 409 means that the leader runs a release without checks.
      responses: *changeOfMemberResponses
    get:
      operationId: getCheck
      tags: [cluster]
      summary: The result of the newest check
      description: As this node has derived it from the members' reports.
      responses:
        "200":
          description: The result.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Check"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headCheck
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses: *headLeasesResponses

  /cluster/backup:
    get:
      operationId: getBackup
      tags: [cluster]
      summary: Download a backup of the state at one index
      description: |
        Admin request, which the right `backup` allows too. Returns a file for `vikdb restore`. The read is
        linearizable unless `consistency=stale`. A node serves one backup at a time; other clients get 503 `busy`. The
        response is chunked, and an aborted backup lacks the final chunk, which curl reports.
      parameters: *readParameters
      responses:
        "200":
          description: The backup.
          headers: &backupHeaders
            Vik-Index:
              description: The applied index of the state.
              schema: {$ref: "#/components/schemas/Index"}
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headBackup
      tags: [cluster]
      summary: Same as `GET`, without the body
      parameters: *readParameters
      responses:
        "200":
          description: As for `GET`.
          headers: *backupHeaders
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /cluster/log:
    get:
      operationId: getLog
      tags: [cluster]
      summary: Read committed log entries, as an archiver does
      description: |
        Admin request, which the right `backup` allows too. Returns about 1 MiB of entries, or a single larger one, in
        the format of an archive's runs (see storage-format.md). A node serves up to 128 MiB a second.
      parameters: &logParameters
        - name: after
          in: query
          description: |
            The index before the first entry. Without it, or if the node has not reached it, the run is empty and
            follows the node's last entry.
          schema: {$ref: "#/components/schemas/PastIndex"}
        - $ref: "#/components/parameters/Consistency"
        - $ref: "#/components/parameters/MinIndex"
      responses:
        "200":
          description: The entries.
          headers: *backupHeaders
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "410":
          description: "`gone`: this node's log no longer has those entries."
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Failure"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headLog
      tags: [cluster]
      summary: Same as `GET`, without the body
      parameters: *logParameters
      responses:
        "200":
          description: As for `GET`.
          headers: *backupHeaders
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "410": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}

  /cluster/archive:
    get:
      operationId: getArchive
      tags: [cluster]
      summary: How far the archive is behind
      description: As this node saw it within the last second.
      responses:
        "200":
          description: The status.
          content:
            application/json:
              schema:
                type: object
                required: [success, archive]
                properties:
                  success: {type: boolean}
                  unarchived_seconds:
                    description: The age of a restored or recovered cluster, if only its origin has had an archiver.
                    type: integer
                    minimum: 0
                  archive:
                    description: Null unless an archiver has reported.
                    type: [object, "null"]
                    required: [index, lag_seconds]
                    properties:
                      index: {$ref: "#/components/schemas/Index"}
                      lag_seconds:
                        description: The age of the oldest write after `index`; 0 if there is none.
                        type: integer
                        minimum: 0
                      full_backup_age_seconds:
                        description: The age of the newest full backup, if an archiver has reported it.
                        type: integer
                        minimum: 0
                      full_backup_overdue_seconds:
                        description: The time since the next full backup was due; 0 if it is not.
                        type: integer
                        minimum: 0
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headArchive
      tags: [cluster]
      summary: Same as `GET`, without the body
      responses:
        "200":
          description: As for `GET`.
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    put:
      operationId: reportArchive
      tags: [cluster]
      summary: Report how far an archive reaches
      description: Admin request, which the right `backup` allows too. The cluster keeps the highest index.
      parameters:
        - name: cluster
          in: query
          required: true
          description: The cluster id in the archive's files.
          schema: {type: string, pattern: "^[0-9a-f]{32}$"}
        - name: through
          in: query
          required: true
          description: The newest state that can be restored.
          schema: {$ref: "#/components/schemas/PastIndex"}
        - name: backup
          in: query
          description: The newest full backup's version, at most `through`. Needs `backup_time` and cluster level 12.
          schema: {$ref: "#/components/schemas/PastIndex"}
        - name: backup_time
          in: query
          description: When that backup was taken, in seconds since 1970.
          schema: {type: integer, minimum: 0, maximum: 253402300799}
        - name: backup_due
          in: query
          description: When the next one is due. Left out while no write follows the newest.
          schema: {type: integer, minimum: 0, maximum: 253402300799}
        - name: lost
          in: query
          description: |
            With `through=0` alone, withdraws all reports because the archive has lost files. Needs cluster level 12.
          schema: {type: boolean}
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    delete:
      operationId: stopMonitoringArchive
      tags: [cluster]
      summary: Stop expecting an archive to keep up
      description: Admin request. The next report starts the monitoring again.
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /maintenance/merge:
    post:
      operationId: mergeTables
      tags: [node]
      summary: Merge this node's tables
      description: |
        Admin request. Flushes this node's memtable and merges its tables until they hold one version of each key and no
        tombstones. This reads and rewrites all table data; merges that do not fit on the disk are skipped. Returns
        immediately, with the last included entry as `version`. `vikdb_sweep_in_progress` in `/metrics` is 0 when the
        merges are done.
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}

  /auth/self:
    get:
      operationId: getOwnToken
      tags: [tokens]
      summary: Get the mode and the caller's rights
      description: An invalid access token returns 401 in every mode.
      responses:
        "200":
          description: The caller. Without an access token, `name` is `null` and `allow` is empty.
          content:
            application/json:
              schema:
                type: object
                required: [success, mode, name, allow]
                properties:
                  success: {const: true}
                  mode: {$ref: "#/components/schemas/TokenMode"}
                  name: {type: [string, "null"]}
                  allow: {$ref: "#/components/schemas/Rights"}
                  expires_in: {type: integer, minimum: 0, description: "Seconds left, if the access token expires."}
                  node_credentials:
                    type: object
                    description: For an admin, the fingerprints of what this node has loaded.
                    required: [cluster_secrets, root_token]
                    properties:
                      cluster_secrets: {type: array, items: {type: string}}
                      root_token: {type: [string, "null"]}
              example: {success: true, mode: enforce, name: app, allow: ["read:config/", "write:jobs/"]}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headOwnToken
      tags: [tokens]
      summary: Same as `GET`, without the body
      responses: *headLeasesResponses

  /auth/tokens:
    get:
      operationId: getTokens
      tags: [tokens]
      summary: List access tokens, page by page
      description: Admin request. The read is always linearizable.
      parameters: &tokensParameters
        - name: from
          in: query
          description: The first name of the page.
          schema: {$ref: "#/components/schemas/TokenName"}
        - name: limit
          in: query
          schema: {type: integer, minimum: 1, maximum: 1000, default: 1000}
        - name: last_used
          in: query
          description: Asks every member when it last saw each secret. Each member that hangs takes two seconds.
          schema: {type: boolean, default: false}
      responses:
        "200":
          description: The access tokens, ordered by name.
          content:
            application/json:
              schema:
                type: object
                required: [success, mode, tokens, index]
                properties:
                  success: {const: true}
                  mode: {$ref: "#/components/schemas/TokenMode"}
                  tokens:
                    type: array
                    items: {$ref: "#/components/schemas/Token"}
                  index: {$ref: "#/components/schemas/ReadIndex"}
                  tracked_since:
                    type: integer
                    description: With `last_used`, the Unix time since which all responding members have been running.
                  unreachable:
                    type: array
                    description: With `last_used`, the members that did not respond.
                    items: {type: string}
                  next_path: {$ref: "#/components/schemas/NextPath"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
    head:
      operationId: headTokens
      tags: [tokens]
      summary: Same as `GET`, without the body
      parameters: *tokensParameters
      responses:
        "200": {$ref: "#/components/responses/NoBody"}
        "400": {$ref: "#/components/responses/NoBody"}
        "401": {$ref: "#/components/responses/NoBodyUnauthorized"}
        "403": {$ref: "#/components/responses/NoBody"}
        "408": {$ref: "#/components/responses/NoBody"}
        "413": {$ref: "#/components/responses/NoBody"}
        "417": {$ref: "#/components/responses/NoBody"}
        "429": {$ref: "#/components/responses/NoBodyRetry"}
        "431": {$ref: "#/components/responses/NoBody"}
        "501": {$ref: "#/components/responses/NoBody"}
        "503": {$ref: "#/components/responses/NoBodyRetry"}
    post:
      operationId: createToken
      tags: [tokens]
      summary: Create an access token
      description: |
        Admin request. Returns 409 if the cluster has 20,000 access tokens, or if the name exists, unless that token has
        the given `secret` and the same rights, or has expired. With `ttl` it expires, which needs cluster level 14. An
        admin token may expire only if another one does not.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name, allow]
              additionalProperties: false
              properties:
                name: {$ref: "#/components/schemas/TokenName"}
                allow: {$ref: "#/components/schemas/Rights"}
                secret:
                  type: string
                  description: |
                    32 to 128 random printable characters, which may follow `NAME.`. Words, runs and repetitions
                    return 400. Without it, the node generates one.
                  minLength: 32
                ttl: {$ref: "#/components/schemas/TimeToLive"}
            example: {name: app, allow: ["read:config/", "write:jobs/"]}
      responses:
        "200": {$ref: "#/components/responses/NewSecret"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

  /auth/tokens/{id}:
    parameters:
      - $ref: "#/components/parameters/TokenID"
    put:
      operationId: updateToken
      tags: [tokens]
      summary: Replace an access token's rights
      description: Admin request.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [allow]
              additionalProperties: false
              properties:
                allow: {$ref: "#/components/schemas/Rights"}
            example: {allow: ["read:config/"]}
      responses: &changeOfTokenResponses
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/TokenNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    delete:
      operationId: deleteToken
      tags: [tokens]
      summary: Delete an access token
      description: Admin request.
      responses: *changeOfTokenResponses

  /auth/tokens/{id}/rotation:
    parameters:
      - $ref: "#/components/parameters/TokenID"
    post:
      operationId: startRotation
      tags: [tokens]
      summary: Give an access token a second secret
      description: Admin request. Both secrets are valid until the rotation ends. Returns 409 if one is in progress.
      responses:
        "200": {$ref: "#/components/responses/NewSecret"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/TokenNotFound"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}
    delete:
      operationId: cancelRotation
      tags: [tokens]
      summary: End a rotation by dropping the new secret
      description: Admin request. Returns 409 if no rotation is in progress.
      responses: *changeOfTokenResponses

  /auth/tokens/{id}/rotation/finish:
    parameters:
      - $ref: "#/components/parameters/TokenID"
    post:
      operationId: finishRotation
      tags: [tokens]
      summary: End a rotation by dropping the old secret
      description: Admin request. Returns 409 if no rotation is in progress.
      responses: *changeOfTokenResponses

  /auth/mode:
    put:
      operationId: setTokenMode
      tags: [tokens]
      summary: Set whether access tokens are required
      description: |
        Admin request. Switching to `enforce` needs an access token with the right `admin` on this request. It returns
        409 unless the node is standalone or its peers are authenticated, without `-accept-plain-peers`.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [mode]
              additionalProperties: false
              properties:
                mode: {$ref: "#/components/schemas/TokenMode"}
            example: {mode: observe}
      responses:
        "200": {$ref: "#/components/responses/Changed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthorized"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "408": {$ref: "#/components/responses/BodyTooSlow"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "415": {$ref: "#/components/responses/UnsupportedMediaType"}
        "417": {$ref: "#/components/responses/ExpectationFailed"}
        "429": {$ref: "#/components/responses/Overloaded"}
        "431": {$ref: "#/components/responses/HeadTooLarge"}
        "501": {$ref: "#/components/responses/NotEnabled"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "507": {$ref: "#/components/responses/DiskFull"}

components:
  securitySchemes:
    bearer:
      type: http
      scheme: bearer
      bearerFormat: NAME.SECRET
    basic:
      type: http
      scheme: basic
      description: The access token's name as the user, and its secret as the password.

  parameters:
    Key:
      name: key
      in: path
      required: true
      description: |
        The key in Base64, up to 4,096 bytes (`-max-key-bytes`). Use the URL-safe alphabet, or the standard one with `/`
        as `%2F`. Padding is optional. `range`, `batch`, `txn` and `watch` are not canonical Base64, so those paths
        shadow no key.
      schema:
        type: string
        minLength: 2
        maxLength: 5464
        allOf:
          - anyOf:
              - pattern: "^([0-9A-Za-z_-]{4})*([0-9A-Za-z_-]{2}[AEIMQUYcgkosw048]=?|[0-9A-Za-z_-][AQgw](==)?)?$"
              - pattern: "^([0-9A-Za-z+/]{4})*([0-9A-Za-z+/]{2}[AEIMQUYcgkosw048]=?|[0-9A-Za-z+/][AQgw](==)?)?$"
      example: bXkta2V5
    MemberID:
      name: id
      in: path
      required: true
      description: |
        The member's `-node-id`, percent-encoded: up to 128 bytes of UTF-8 without control characters. The schema covers
        only ASCII names, where each character is one byte.
      schema: {type: string, minLength: 1, maxLength: 128, pattern: '^[ -~]+$'}
      example: node4
    TokenID:
      name: id
      in: path
      required: true
      description: The access token's name.
      schema: {$ref: "#/components/schemas/TokenName"}
      example: app
    IfMatch:
      name: If-Match
      in: header
      description: |
        Returns 412 unless the key has one of the listed versions or, for `*`, exists. Tags rewritten by a proxy
        (`W/"7"`, `"7-gzip"`) never match, and the error says so. Reading a missing key returns 404 regardless of
        conditions. Date conditions are ignored.
      schema: {$ref: "#/components/schemas/EntityTags"}
    IfNoneMatch:
      name: If-None-Match
      in: header
      description: |
        Returns 304 if the key has one of the listed versions or, for `*`, exists. `W/"7"` matches version 7; `"7-gzip"`
        does not.
      schema: {$ref: "#/components/schemas/EntityTags"}
    IfNoneMatchAny:
      name: If-None-Match
      in: header
      description: Returns 412 if the key exists.
      schema: {type: string, enum: ["*"], x-enum-varnames: [ANY]}
    Forward:
      name: forward
      in: query
      description: |
        If `true`, a follower forwards the request to the leader instead of redirecting the client. If the leader
        changes before accepting a write, the next leader gets it. A node does not forward from a connection that it
        knows is closed.

        The default is `false`, except with `-forward-writes` and under `/raw/`. Many clients can send a file or stream
        only once, and would store an empty value after a redirect. Once any access token exists, it is also `true` for
        a write with an `Authorization` header, which clients drop at a redirect.

        Without forwarding, an admin request is redirected to the leader's API address, where the caller must also be
        local. At `-admin-addr` it gets 503 instead, because nodes do not advertise that address.
      schema: {type: boolean}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: |
        Makes the write take effect once, however often and wherever it is sent. The key is 1 to 255 ASCII characters;
        surrounding quotes are ignored. The header has no effect on reads and lease renewals. A key of the form
        `slot.ID.NUMBER.TAIL` replaces the earlier ones of its slot; see docs/http-api.md, "Exactly once".
      schema: {type: string, minLength: 1, maxLength: 255, pattern: '^[!#-~]([ -~]*[!#-~])?$'}
      example: 3b241101-e2bb-4255-8caf-4136c566a962
    IdempotencySince:
      name: Idempotency-Since
      in: header
      description: |
        Any `version` that the client saw before its first attempt. If the cluster may have forgotten the idempotency
        key since then, the write returns 410 with the outcome `unknown` instead of running again.
      schema: {type: integer, format: int64, minimum: 0, maximum: 4611686018427387904}
    Consistency:
      name: consistency
      in: query
      description: |
        The default is set by `-read-consistency`.

        - `linearizable` sees every previously acknowledged write. The node gets the leader's commit index, confirmed by
          a majority, and waits until it has applied that index.
        - `stale` reads local state immediately, without a majority. While a snapshot is arriving, it sees the old data.

        Both return 503 if the node has not joined its cluster or is installing a snapshot.
      schema: {type: string, enum: [linearizable, stale]}
    At:
      name: at
      in: query
      description: |
        Reads the state at this point. `expires_in` is the time that a key has left now, or 0 if that has passed. Needs
        the right `history`, and cannot be combined with `wait`, `pin` or `pages`. A version up to 1,000 beyond the
        node's waits like `min_index`; any other that does not exist yet gets 400.
      schema: {$ref: "#/components/schemas/Point"}
    HistoryKey:
      name: key
      in: query
      description: One key, encoded like `prefix`.
      schema: {$ref: "#/components/schemas/Bound"}
    Lifetimes:
      name: lifetimes
      in: query
      description: Also counts it as a change that a key starts or ceases to be permanent, or will expire sooner.
      schema: {type: boolean, default: false}
    KeysOnly:
      name: keys_only
      in: query
      description: Omits values.
      schema: {type: boolean, default: false}
    Limit:
      name: limit
      in: query
      description: Maximum number of items per page (`-max-range-limit`).
      schema: {$ref: "#/components/schemas/PageLimit"}
    MinIndex:
      name: min_index
      in: query
      description: A `version` or `index` from an earlier response. The node waits until it has applied that version.
      schema: {type: integer, format: int64, minimum: 0, maximum: 4611686018427387904}
    Start:
      name: start
      in: query
      description: Inclusive start. If empty or missing, the range starts at the first key.
      schema: {$ref: "#/components/schemas/Bound"}
      example: key2
    End:
      name: end
      in: query
      description: Exclusive end. If empty or missing, the range includes the last key.
      schema: {$ref: "#/components/schemas/Bound"}
      example: key4
    Prefix:
      name: prefix
      in: query
      description: Selects all keys with this prefix. Replaces `start` and `end`.
      schema: {$ref: "#/components/schemas/Bound"}
    Encoding:
      name: encoding
      in: query
      description: With `base64`, the keys in the query are Base64, as in a path.
      schema: {type: string, enum: [base64]}

  headers:
    ExpiresIn:
      description: Seconds until the key expires, if it has a time to live.
      schema: {type: integer, minimum: 0}
    Lease:
      description: The key's lease, if any.
      schema: {$ref: "#/components/schemas/LeaseID"}
    ETag:
      description: |
        The key's version in quotes. Under `/kv/`, responses with the same tag can differ in `index`; under `/raw/`,
        their bodies are identical.
      required: true
      schema: {type: string, pattern: '^"[0-9]+"$'}
    Location:
      description: The URL of the same request on the other node, built from the address that node advertises.
      required: true
      schema: {type: string, format: uri}
    RetryAfter:
      description: Seconds to wait. Present only if a retry may succeed soon.
      schema: {type: integer, minimum: 1}
    Authenticate:
      required: true
      description: Offers Bearer. A second such header offers Basic, except to browsers.
      schema: {type: string, pattern: 'realm="vikdb"'}

  responses:
    Stored:
      description: The key is stored.
      headers:
        ETag: {$ref: "#/components/headers/ETag"}
      content:
        application/json:
          schema:
            type: object
            required: [success, message, version]
            properties:
              success: {const: true}
              message: {type: string}
              version: {$ref: "#/components/schemas/Version"}
              replayed: {$ref: "#/components/schemas/Replayed"}
              hint: {$ref: "#/components/schemas/Hint"}
          example: {success: true, message: key stored successfully, version: 2}
    Range:
      description: |
        One page of the range. It ends after `limit` items, after 4 MiB of keys and values (but at least one item), or
        after skipping 100,000 tombstones and old versions. A page with `more` may therefore be empty; only a page
        without `more` is the last.
      content:
        application/json:
          schema:
            type: object
            required: [success, index]
            allOf:
              - oneOf:
                  - required: [items]
                  - required: [count]
            properties:
              success: {const: true}
              items:
                type: array
                description: Sorted by key, in byte order.
                items:
                  type: object
                  required: [key, version, created, writes]
                  properties:
                    key: {$ref: "#/components/schemas/Key"}
                    value:
                      $ref: "#/components/schemas/Value"
                      description: Omitted with `keys_only`.
                    version: {$ref: "#/components/schemas/Version"}
                    created: {$ref: "#/components/schemas/Created"}
                    writes: {$ref: "#/components/schemas/Writes"}
                    expires_in: {$ref: "#/components/schemas/ExpiresIn"}
                    lease: {$ref: "#/components/schemas/LeaseID"}
              prefixes:
                type: array
                description: With `separator`, the subfolders in the order of the items. Each counts as one item.
                items: {$ref: "#/components/schemas/Key"}
              count: {type: integer, minimum: 0, maximum: 100000, description: Replaces `items` with `count_only`.}
              size: {type: integer, format: int64, minimum: 0, description: The bytes of the counted keys and values.}
              key_size: {type: integer, format: int64, minimum: 0, description: The keys' part of `size`.}
              index: {$ref: "#/components/schemas/ReadIndex"}
              more: {$ref: "#/components/schemas/More"}
              next: {$ref: "#/components/schemas/Next"}
              next_path: {$ref: "#/components/schemas/NextPath"}
          example: {success: true, items: [{key: a2V5Mg==, value: dmFsdWUy, version: 4}], index: 4}
    Revisions:
      description: A page of changes. It may be empty although more follow.
      content:
        application/json:
          schema:
            allOf:
              - $ref: "#/components/schemas/HistoryExtent"
              - type: object
                required: [success, items, index]
                properties:
                  success: {const: true}
                  items:
                    type: array
                    items:
                      allOf:
                        - $ref: "#/components/schemas/Revision"
                        - type: object
                          required: [key]
                          properties:
                            key: {$ref: "#/components/schemas/Key"}
                            before: {$ref: "#/components/schemas/Revision"}
                  index: {$ref: "#/components/schemas/ReadIndex"}
                  since: {$ref: "#/components/schemas/Index"}
                  more: {$ref: "#/components/schemas/More"}
                  next_path: {$ref: "#/components/schemas/NextPath"}
    BeforeHistory:
      description: "`gone`: the point, or the state of a scan, is before this node's history. Another node's may have it."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: gone}}
    Changed:
      description: Success. For a membership change, the entry at `version` is committed.
      content:
        application/json:
          schema:
            type: object
            required: [success, version]
            properties:
              success: {const: true}
              version: {$ref: "#/components/schemas/Version"}
          example: {success: true, version: 1003}
    NewSecret:
      description: The access token with its new secret, which is shown once. `token` is omitted if you gave the secret.
      content:
        application/json:
          schema:
            type: object
            required: [success, version]
            properties:
              success: {const: true}
              token: {type: string, description: "`NAME.SECRET`.", pattern: '^[0-9A-Za-z_-]{1,64}\.[0-9a-f]{64}$'}
              version: {$ref: "#/components/schemas/Version"}
    NoBody:
      description: As for `GET`.
    NoBodyRedirect:
      description: As for `GET`.
      headers:
        Location: {$ref: "#/components/headers/Location"}
    NoBodyUnauthorized:
      description: As for `GET`.
      headers:
        WWW-Authenticate: {$ref: "#/components/headers/Authenticate"}
    NoBodyPreconditionFailed:
      description: As for `GET`.
      headers:
        ETag: {$ref: "#/components/headers/ETag"}
    NoBodyRetry:
      description: As for `GET`.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
    NotModified:
      description: The client already has this version.
      headers:
        ETag: {$ref: "#/components/headers/ETag"}
        Vik-Expires-In: {$ref: "#/components/headers/ExpiresIn"}
        Vik-Lease: {$ref: "#/components/headers/Lease"}
    NotLeader:
      description: |
        `not_leader`: another node is the leader. Send the same request there. A follower redirects a write before
        reading its body, unless it is a transaction.
      headers:
        Location: {$ref: "#/components/headers/Location"}
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: not_leader}}
          example:
            success: false
            error: not the leader, redirecting to leader
            code: not_leader
            outcome: not_applied
    BadRequest:
      description: "`bad_request`: the Base64, JSON, a parameter or a header is malformed."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: bad_request}}
    Unauthorized:
      description: "`unauthorized`: the access token is missing or invalid."
      headers:
        WWW-Authenticate: {$ref: "#/components/headers/Authenticate"}
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: unauthorized}}
    Forbidden:
      description: |
        `forbidden`: the access token lacks a right or does not own the lease, an admin request came from the wrong
        address or through a proxy, or the origin or host name is not allowed.
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: forbidden}}
    KeyNotFound:
      description: "`key_not_found`: there is no such key."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: key_not_found}}
          example: {success: false, error: key not found, code: key_not_found}
    LeaseNotFound:
      description: "`lease_not_found`: the lease does not exist or has ended. Nothing was written."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: lease_not_found}}
    LeaseOrKeyNotFound:
      description: "`lease_not_found`, or `key_not_found` for a touch or `keep_ttl`. Nothing was changed."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {enum: [lease_not_found, key_not_found]}}
    MemberNotFound:
      description: "`member_not_found`: there is no such member."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: member_not_found}}
    TokenNotFound:
      description: "`token_not_found`: there is no such access token."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: token_not_found}}
    BodyTooSlow:
      description: "`body_too_slow`: the body arrived too slowly."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: body_too_slow}}
    Conflict:
      description: |
        `conflict`: a value to increment is not a number or would overflow, a key to touch is leased, a change of
        members is invalid or would leave too few reachable voters, a change of access tokens is not possible now, or an
        archive is of another cluster.
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: conflict}}
    PreconditionFailed:
      description: "`precondition_failed`: the `If-Match` or `If-None-Match` condition does not hold."
      headers:
        ETag:
          description: The key's version in quotes, if the key exists.
          schema: {type: string, pattern: '^"[0-9]+"$'}
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: precondition_failed}}
            required: [version]
          example:
            success: false
            error: "the precondition does not hold: the key has version 7"
            code: precondition_failed
            version: 7
            outcome: not_applied
    IdempotencyKeyForgotten:
      description: |
        The cluster can no longer tell whether the request already ran.
        - `idempotency_key_forgotten`: it has forgotten keys from after `Idempotency-Since`.
        - `idempotency_key_superseded`: another write has used the key's slot.
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {enum: [idempotency_key_forgotten, idempotency_key_superseded]}}
    IdempotencyKeyReused:
      description: "`idempotency_key_reused`: the key was used with a different path, condition or body."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: idempotency_key_reused}}
    TooLarge:
      description: "`too_large`: the request exceeds a limit. `error` names the limit and its flag."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: too_large}}
          example:
            success: false
            error: the key is 5000 bytes, the limit is 4096 (-max-key-bytes at most)
            code: too_large
    UnsupportedMediaType:
      description: |
        `unsupported_media_type`: the body is compressed, is a multipart form, or is not declared as JSON where that is
        required.
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: unsupported_media_type}}
    ExpectationFailed:
      description: "`expectation_failed`: `Expect` is not `100-continue`."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: expectation_failed}}
    Overloaded:
      description: |
        - `overloaded`: there are too many pending requests, watchers, incoming bodies or unread responses, or flushes
          and merges are behind; `error` says which. Watchers and memory are limited per HTTP thread. Bodies under 16
          KiB and responses under 64 KiB do not count. At a memory limit, a large body or response is rejected if its
          client address would become the largest user; concurrent range reads queue instead.
        - `too_many_idempotency_keys`: `-max-idempotency-keys` is reached, and no key may be forgotten yet.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {enum: [overloaded, too_many_idempotency_keys]}}
    HeadTooLarge:
      description: "`head_too_large`: the target exceeds 40 KiB, or the headers exceed 64 fields or 16 KiB."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: head_too_large}}
    NotEnabled:
      description: |
        `not_enabled`: a member runs a build that does not support this feature (conditions, transactions, times to
        live, leases, idempotency keys, access tokens, history or archives).
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: not_enabled}}
    Unavailable:
      description: |
        - `no_leader`: no majority is reachable, or no leader is known. A node also needs a majority to tell that a
          access token is invalid.
        - `leader_unreachable`: the node cannot redirect to the leader, for example because members advertise each
          other's addresses and the redirect would loop. `error` names the leader's address. There is no `Retry-After`.
        - `behind`: the node has not yet applied the entries that the read must see.
        - `not_ready`: the node is joining, stopping or hung.
        - `busy`: another membership change, leadership transfer or backup is in progress.
        - `timed_out`: the node did not respond in time.
        - `outcome_unknown`: the write or change may still take effect.
        - `too_many_connections`: `-max-connections` is reached. Reserved connections still serve probes, `/metrics` and
          `-admin-addr`, and close after one response.
        - `node_failed`: a disk has failed, or a file is corrupt. Try another node.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties:
              code:
                enum:
                  - no_leader
                  - leader_unreachable
                  - behind
                  - not_ready
                  - busy
                  - timed_out
                  - outcome_unknown
                  - too_many_connections
                  - node_failed
    DiskFull:
      description: "`disk_full`: the disk is full. Single keys and ranges may still be deleted."
      content:
        application/json:
          schema:
            $ref: "#/components/schemas/Failure"
            properties: {code: {const: disk_full}}

  schemas:
    TimeToLive:
      type: number
      description: Seconds, with up to three decimal places.
      minimum: 1
      maximum: 315360000
    KeepTimeToLive:
      type: boolean
      description: |
        If `true`, the key keeps its current expiry. If the conditions hold and the key is missing, the request returns
        404, unless they require the key to be missing.
    ExpiresIn:
      type: integer
      description: |
        Whole seconds until expiry, present only with a time to live. It can briefly be 0: a key stays visible, to
        transactions too, until it is deleted.
      minimum: 0
    RenewIn:
      type: number
      description: Seconds until the next renewal is due. This leaves time for a retry.
    LeaseID:
      type: integer
      format: int64
      description: Identifies a lease. Generated ids are below 2^53, differ between clusters, and are never reused.
      minimum: 1
      maximum: 4611686018427387904
    Lease:
      type: object
      required: [id, ttl, expires_in]
      properties:
        id: {$ref: "#/components/schemas/LeaseID"}
        ttl: {$ref: "#/components/schemas/TimeToLive"}
        expires_in: {$ref: "#/components/schemas/ExpiresIn"}
        owner:
          type: string
          description: For admin tokens, the name of the token that granted the lease, `(root)` or `(deleted)`.
    TokenName: {type: string, pattern: "^[0-9A-Za-z_-]{1,64}$"}
    TokenMode: {type: string, enum: ["off", observe, enforce]}
    Rights:
      type: array
      description: |
        `read:PREFIX`, `write:PREFIX`, `history:PREFIX`, `metrics`, `backup` or `admin`. Prefixes are percent-encoded;
        responses
        encode space, `,`, `%`, `*` and everything outside printable ASCII. A prefix that ends in an unescaped `*`
        returns 400. An access token may have 64 prefixes, of 4,096 bytes in total.
      items: {type: string, pattern: "^(read:|write:|history:|metrics$|backup$|admin$)"}
    Token:
      type: object
      required: [name, allow, created, rotating]
      properties:
        name: {$ref: "#/components/schemas/TokenName"}
        allow: {$ref: "#/components/schemas/Rights"}
        created: {$ref: "#/components/schemas/Version"}
        rotating: {type: boolean, description: Whether the access token has two secrets.}
        expires_in: {type: integer, minimum: 0, description: "Seconds left, if it expires; 0 once it has."}
        last_used:
          type: array
          description: For each secret, the old one first, the Unix time of its last known use.
          items: {type: [integer, "null"]}
    ClusterToken:
      type: string
      description: Identifies a cluster to its watchers.
      pattern: "^[0-9a-f]{16}$"
    WatchEvent:
      type: object
      description: |
        One log entry. If it writes a key several times, `changes` lists each write. A delete may be reported even if
        the key did not exist. Conditional and expiring puts from before cluster level 6 have no `created`, `writes`,
        `expires_in` or `lease`.
      required: [type, id, changes]
      properties:
        type: {const: change}
        id: {type: integer, minimum: 1, description: Index of the log entry.}
        changes:
          type: array
          minItems: 1
          items:
            type: object
            required: [op, key]
            properties:
              op: {type: string, enum: [put, delete]}
              key: {$ref: "#/components/schemas/Base64"}
              value: {$ref: "#/components/schemas/Base64"}
              created: {$ref: "#/components/schemas/Created"}
              writes: {$ref: "#/components/schemas/Writes"}
              expires_in: {$ref: "#/components/schemas/ExpiresIn"}
              lease: {$ref: "#/components/schemas/LeaseID"}
              reason: {type: string, description: "Why a key was deleted: `delete`, `expired` or `lease`."}
    WatchLine:
      description: |
        One line of a stream. `type` is one of:

        - `created`: the first line. The stream starts after this `id`, which is 0 if the current state follows.
        - `change`: the changes made by one log entry.
        - `progress`: there is nothing more to report up to this `id`.
        - `reset`: discard your copy. The current state follows.
        - `item`: one key of that state, with its `version`.
        - `synced`: the state is complete as of this `id`. Changes follow.
        - `end`: the node is closing the stream. Wait `retry_ms`, then resume on another node.

        The `code` of an `end` line is one of:

        - `closing`: the node is stopping.
        - `unavailable`: the node has not heard from a majority for 30 s, or needs the slot for another client address.
        - `gone`: the client read so slowly that the next entry is no longer in the log.
        - `forbidden`: the client may no longer read these keys. Resuming with the same access token returns 401 or 403.
      oneOf:
        - $ref: "#/components/schemas/WatchEvent"
        - type: object
          required: [type]
          properties:
            type: {type: string, enum: [created, progress, reset, item, synced, end]}
            id: {type: integer, minimum: 0}
            cluster: {$ref: "#/components/schemas/ClusterToken"}
            key: {$ref: "#/components/schemas/Base64"}
            value: {$ref: "#/components/schemas/Base64"}
            version: {$ref: "#/components/schemas/Version"}
            created: {$ref: "#/components/schemas/Created"}
            writes: {$ref: "#/components/schemas/Writes"}
            expires_in: {$ref: "#/components/schemas/ExpiresIn"}
            lease: {$ref: "#/components/schemas/LeaseID"}
            code: {type: string, enum: [closing, unavailable, gone, forbidden]}
            retry_ms: {type: integer, minimum: 0}
    Base64:
      type: string
      description: Standard Base64. A request may leave out the padding and have line breaks; a response never does.
      contentEncoding: base64
      pattern: "^(([0-9A-Za-z+/][\\r\\n]*){4})*\
        (([0-9A-Za-z+/][\\r\\n]*){2}[AEIMQUYcgkosw048][\\r\\n]*(=[\\r\\n]*)?\
        |[0-9A-Za-z+/][\\r\\n]*[AQgw][\\r\\n]*(=[\\r\\n]*=[\\r\\n]*)?)?$"
    Key:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: 1 to 4,096 bytes (`-max-key-bytes`) in Base64.
      minLength: 2
      maxLength: 5464
    Value:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: 1 MiB at most (`-max-value-bytes`), in Base64.
      maxLength: 1398104
    StartKey:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: Inclusive start, in Base64. If empty or missing, the range starts at the first key.
      maxLength: 5464
    EndKey:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: Exclusive end, in Base64. If empty or missing, the range includes the last key.
      maxLength: 5464
    KeyPrefix:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: Selects all keys with this Base64 prefix. Replaces `start_key` and `end_key`.
      maxLength: 5464
    Bound:
      type: string
      description: |
        A percent-encoded key of up to 4,096 bytes. Write `+` as `%2B`, a space as `%20` and `;` as `%3B`. An unescaped
        `+` returns 400, because form encoders (`curl --data-urlencode`, Python's `urlencode`) use it for a space. With
        `encoding=base64`, `+` is a Base64 digit.
      maxLength: 5464
    EntityTags:
      type: string
      allOf:
        - anyOf:
            - const: "*"
            - pattern: '^(W/)?"[!#-~]*"(, *(W/)?"[!#-~]*")*$'
      example: '"7"'
    Index:
      type: integer
      format: int64
      minimum: 0
    Version:
      allOf: [{$ref: "#/components/schemas/Index"}]
      description: The version of the write that made the change, which is the index of its log entry.
    PastIndex: {type: integer, format: int64, minimum: 0, maximum: 4611686018427387904}
    Point:
      type: string
      description: |
        A version, or a time in RFC 3339 or as `@` and Unix seconds. A time with a fraction of a second returns 400 with
        `candidates` if the keys that are read changed within that second.
      pattern: '^(0|[1-9][0-9]*|@[0-9.]+|[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9:.]+ ?([Zz]|[-+][0-9]{2}(:?[0-9]{2})?))$'
    Pages:
      type: string
      description: |
        With `latest`, each page is a separate read. Otherwise `next_path` sets this to the first page's `index`, and
        later pages read that state from history, for which the right `read` is enough. Cannot be combined with `at` or
        `snapshot`.
      pattern: '^(latest|0|[1-9][0-9]*)$'
    Revision:
      type: object
      required: [op, version]
      properties:
        op: {enum: [put, delete]}
        value: {$ref: "#/components/schemas/Value"}
        version: {$ref: "#/components/schemas/Version"}
        touched:
          allOf: [{$ref: "#/components/schemas/Index"}]
          description: With `lifetimes`, the index of a touch, which `time` and `token` then describe.
        expires: {type: boolean, description: Present if the key had a time to live.}
        lease: {$ref: "#/components/schemas/LeaseID"}
        time: {type: string, format: date-time, description: By the leader's clock; absent if it is not known.}
        token: {type: string, description: "The name of the writer's token, if any; `(root)` for a root token."}
    HistoryExtent:
      type: object
      required: [oldest]
      properties:
        oldest: {type: integer, format: int64, minimum: 0, description: The first index that can be read.}
        oldest_time: {type: string, format: date-time, description: The first time that can be read.}
    HistoryStatus:
      description: Absent if the node keeps no history.
      allOf:
        - $ref: "#/components/schemas/HistoryExtent"
        - type: object
          properties:
            max_size: {type: integer, minimum: 0, description: "`-history-max` in bytes, or less if the disk is short."}
    ReadIndex:
      allOf: [{$ref: "#/components/schemas/Index"}]
      description: Version of the state that the read saw.
    NodeID:
      type: string
      description: A `-node-id`.
      minLength: 1
      maxLength: 128
      pattern: '^[^\x00-\x1f\x7f]*$'
    LeaderID:
      type: [string, "null"]
      description: The leader's `-node-id`; `null` if no leader is known.
    Order:
      type: string
      description: "`desc`: from the last key to the first."
      enum: [asc, desc]
      default: asc
    PageLimit:
      type: integer
      minimum: 1
      maximum: 10000
      default: 1000
    More:
      description: Present only if the range continues on another page.
      type: boolean
      const: true
    Next:
      allOf: [{$ref: "#/components/schemas/Base64"}]
      description: With `more`, the start key of the next page or, in descending order, its exclusive end.
    NextPath:
      type: string
      format: uri-reference
      description: The relative URL of the next page, if there is one. It needs no further escaping.

    Transaction:
      type: object
      description: |
        Up to 2,000 conditions and operations (`-max-txn-operations`), including up to 1,000 reads and 16 `delete_range`
        operations, and up to 8 MiB of keys and values (`-max-batch-bytes`).
      additionalProperties: false
      properties:
        if:
          type: array
          maxItems: 1000
          items: {$ref: "#/components/schemas/Condition"}
        then:
          type: array
          maxItems: 1000
          items: {$ref: "#/components/schemas/Operation"}
        else:
          type: array
          maxItems: 1000
          items: {$ref: "#/components/schemas/Operation"}
      allOf:
        - anyOf:
            - required: [then]
              properties: {then: {minItems: 1}}
            - required: [else]
              properties: {else: {minItems: 1}}
            - required: [if]
              properties: {if: {minItems: 1}}
    Condition:
      type: object
      required: [key, target, value]
      additionalProperties: false
      properties:
        key: {$ref: "#/components/schemas/Key"}
        target:
          description: |
            The property to compare. `created` is the version that created the key, and `writes` is its write count
            since then. For a missing key, `version`, `created` and `writes` are 0, and every `value` comparison is
            false. A plain `PUT` does not read the old record, so it resets `created` to its own version and `writes` to
            1. If you rely on them, write the key only with transactions or conditions. `value` compares bytes.
            `number` compares a counter, which is 0 if the key is missing; any other value returns 409.
          enum: [version, created, writes, value, number, exists]
        op:
          enum: ["==", "!=", "<", ">"]
          x-enum-varnames: [EQUAL, NOT_EQUAL, LESS, GREATER]
          default: "=="
        value:
          description: A number, a value in Base64, or for `exists` a boolean.
          type: [integer, string, boolean]
      allOf:
        - oneOf:
            - properties:
                target: {enum: [version, created, writes]}
                value: {type: integer, minimum: 0, maximum: 18446744073709551615}
            - properties:
                target: {const: number}
                value: {$ref: "#/components/schemas/CounterNumber"}
            - properties:
                target: {const: value}
                value: {$ref: "#/components/schemas/Value"}
            - properties:
                target: {const: exists}
                op: {enum: ["==", "!="]}
                value: {type: boolean}
    Operation:
      oneOf:
        - title: put
          type: object
          required: [op, key, value]
          additionalProperties: false
          properties:
            op: {const: put}
            key: {$ref: "#/components/schemas/Key"}
            value: {$ref: "#/components/schemas/Value"}
            previous: {$ref: "#/components/schemas/Previous"}
            ttl: {$ref: "#/components/schemas/TimeToLive"}
            lease: {$ref: "#/components/schemas/LeaseID"}
            keep_ttl: {$ref: "#/components/schemas/KeepTimeToLive"}
        - title: delete
          type: object
          required: [op, key]
          additionalProperties: false
          properties:
            op: {const: delete}
            key: {$ref: "#/components/schemas/Key"}
            previous: {$ref: "#/components/schemas/Previous"}
        - title: delete_range
          type: object
          description: |
            All ranges of a transaction may delete 1,000 keys in total; beyond that, it returns 413. A range full of
            recently deleted keys returns 429. In both cases nothing changes. `prefix` replaces `start_key` and
            `end_key`. Those may be left out, but may not be empty.
          required: [op]
          additionalProperties: false
          properties:
            op: {const: delete_range}
            start_key: {$ref: "#/components/schemas/StartKey"}
            end_key: {$ref: "#/components/schemas/EndKey"}
            prefix: {$ref: "#/components/schemas/KeyPrefix"}
            all: {type: boolean, default: false, description: "Required to delete every key, and rejected otherwise."}
        - title: increment
          type: object
          description: A missing key counts as 0. `ttl` applies only if the key is created.
          required: [op, key]
          additionalProperties: false
          properties:
            op: {const: increment}
            key: {$ref: "#/components/schemas/Key"}
            by: {$ref: "#/components/schemas/CounterNumber", default: 1}
            ttl: {$ref: "#/components/schemas/TimeToLive"}
        - title: touch
          type: object
          description: |
            Replaces the key's TTL, and keeps its value and version. Watchers see nothing. Needs either `version` or
            `any_version`. A branch may have eight.
          required: [op, key, ttl]
          additionalProperties: false
          properties:
            op: {const: touch}
            key: {$ref: "#/components/schemas/Key"}
            ttl: {$ref: "#/components/schemas/TimeToLive"}
            version: {type: integer, minimum: 1}
            any_version: {type: boolean, default: false}
        - title: get
          type: object
          required: [op, key]
          additionalProperties: false
          properties:
            op: {const: get}
            key: {$ref: "#/components/schemas/Key"}
    Created:
      $ref: "#/components/schemas/Index"
      description: The version that created the key. A plain `PUT` creates it anew.
    Writes: {type: integer, minimum: 0, description: Number of writes since the key was created.}
    CounterNumber: {type: integer, minimum: -9223372036854775808, maximum: 9223372036854775807}
    Previous:
      type: boolean
      default: false
      description: Returns the key's previous record.
    OperationResult:
      oneOf:
        - title: put or delete result
          type: object
          required: [op]
          properties:
            op: {enum: [put, delete]}
            previous: {$ref: "#/components/schemas/Record"}
        - title: delete_range result
          type: object
          required: [op, deleted]
          properties:
            op: {const: delete_range}
            deleted: {type: integer, minimum: 0, maximum: 1000, description: Number of keys.}
        - title: increment result
          type: object
          required: [op, number]
          properties:
            op: {const: increment}
            number: {$ref: "#/components/schemas/CounterNumber"}
        - title: touch result
          type: object
          required: [op]
          properties:
            op: {const: touch}
        - $ref: "#/components/schemas/GetResult"
    GetResult:
      allOf:
        - $ref: "#/components/schemas/Record"
        - required: [op]
          properties: {op: {const: get}}
    Record:
      type: object
      description: A key's value and history. For a missing key, the value is `null` and the numbers are 0.
      properties:
        value:
          oneOf:
            - $ref: "#/components/schemas/Value"
            - type: "null"
        version: {$ref: "#/components/schemas/Version"}
        created: {$ref: "#/components/schemas/Created"}
        writes: {$ref: "#/components/schemas/Writes"}
        expires_in: {$ref: "#/components/schemas/ExpiresIn"}
        lease: {$ref: "#/components/schemas/LeaseID"}
        omitted:
          description: |
            Replaces the other fields if the response would exceed 4 MiB of values, the node is short of memory for
            responses, or the response is replayed.
          type: boolean
          const: true
      allOf:
        - oneOf:
            - required: [value, version, created, writes]
            - required: [omitted]

    Health:
      type: object
      required: [status, memtable_size, wal_size, sstable_count, role]
      properties:
        status: {enum: [healthy, unhealthy]}
        memtable_size: {type: integer, minimum: 0, description: Bytes.}
        wal_size: {type: integer, minimum: 0, description: Bytes.}
        sstable_count: {type: integer, minimum: 0}
        history: {$ref: "#/components/schemas/HistoryStatus"}
        role:
          description: "`unknown` means that the node is hung."
          enum: [leader, follower, candidate, unknown, single-node]
        health: {enum: ["true", "false"], description: The status as etcd's clients expect it.}
        error: {type: string, description: Why the node cannot serve.}
        token_mode:
          description: Unless it is `off`, `/cluster/status` expects an access token. Absent on a standalone node.
          enum: ["off", observe, enforce]
        warnings: {$ref: "#/components/schemas/Warnings"}
    Check:
      type: object
      required: [success, result, summary, version, interval_seconds, members]
      properties:
        success: {const: true}
        result:
          description: |
            `none` before the first check. `failed` if a file is damaged or states differ, also by an earlier finding
            that still stands. `incomplete` if nothing was found, but something was not checked.
          enum: [none, running, passed, failed, incomplete]
        summary: {description: One line for people., type: string}
        version: {description: Where the states are compared; 0 before the first check., type: integer, minimum: 0}
        interval_seconds: {description: This node's `-check-every`., type: integer, minimum: 0}
        age_seconds:
          description: Every member has completed a check within this time. Absent if one is not known to have.
          type: integer
          minimum: 0
        members:
          type: array
          items:
            type: object
            required: [node_id, percent, files, state]
            properties:
              node_id: {type: string}
              percent: {type: integer, minimum: 0, maximum: 100}
              files:
                type: object
                required: [status, damage]
                properties:
                  status: &checkStatus {enum: [pending, checked, not_checked]}
                  reason: &checkReason {description: Why it was not checked., type: string}
                  damage:
                    type: array
                    items:
                      type: object
                      required: [file, reason]
                      properties:
                        file: {type: string}
                        offset: {type: integer, minimum: 0}
                        reason:
                          description: For a history table, it begins with `only history is affected`.
                          type: string
              state:
                type: object
                required: [status]
                properties:
                  status: *checkStatus
                  reason: *checkReason
                  hash: {description: Absent for a standalone node., type: string, pattern: "^[0-9a-f]{16}$"}
        difference:
          description: Absent unless states differ.
          type: object
          required: [version, groups]
          properties:
            version: {$ref: "#/components/schemas/Index"}
            groups:
              description: The members of one group agree with each other.
              type: array
              items:
                type: object
                required: [members]
                properties:
                  members: {type: array, items: {type: string}}
    Warnings:
      description: |
        One sentence for each certificate or CA that expires within 30 days, and for each finding of a check that
        concerns this node. Absent if there is none.
      type: array
      items: {type: string}
    ClusterFingerprint:
      description: The same at all nodes of one cluster, and in its watches. Absent before the first election.
      type: string
      pattern: "^[0-9a-f]+$"
    ClusterStatus:
      oneOf:
        - title: A node without `-node-id`
          type: object
          required: [replication, mode]
          properties:
            replication: {const: false}
            mode: {const: single-node}
            halted: {type: boolean, description: As for a node of a cluster.}
            trouble: {type: string, description: Why the node cannot serve. Absent if it can.}
            cluster: {$ref: "#/components/schemas/ClusterFingerprint"}
            warnings: {$ref: "#/components/schemas/Warnings"}
        - title: A node of a cluster
          type: object
          required:
            - replication
            - is_leader
            - term
            - node_id
            - role
            - leader_id
            - leader_address
            - leader_url
            - commit_index
            - applied_index
            - last_index
            - first_index
            - level
            - members
            - peer_security
          properties:
            replication: {const: true}
            cluster: {$ref: "#/components/schemas/ClusterFingerprint"}
            is_leader: {type: boolean}
            stale:
              type: boolean
              const: true
              description: |
                Present only if the node's loop has stalled for 2 s. The response then names no leader, `is_leader` is
                `false` and `role` is `unknown`.
            term: {$ref: "#/components/schemas/Index", description: The Raft term.}
            node_id: {type: string}
            role: {enum: [leader, follower, candidate, unknown]}
            leader_id: {$ref: "#/components/schemas/LeaderID"}
            leader_address:
              type: [string, "null"]
              description: The leader's API address; `null` if no leader is known.
            leader_url:
              type: [string, "null"]
              format: uri
            commit_index: {$ref: "#/components/schemas/Index"}
            applied_index: {$ref: "#/components/schemas/Index"}
            last_index: {$ref: "#/components/schemas/Index", description: Last entry in the node's log.}
            first_index: {$ref: "#/components/schemas/Index", description: First entry in the node's log.}
            level:
              type: integer
              minimum: 1
              description: The cluster level, which is the set of features that all members support.
            incoming_snapshot_percent:
              type: integer
              description: Present only while a snapshot is arriving.
              minimum: 0
              maximum: 100
            members:
              type: array
              items: {$ref: "#/components/schemas/Member"}
            history: {$ref: "#/components/schemas/HistoryStatus"}
            member_id: {type: string, pattern: "^[0-9a-f]+$", description: This node's id. Present with `peers`.}
            peers:
              description: |
                This node's links with the other members or, before the first election, with the other entries of
                `-cluster`. Absent while the node waits to be added.
              type: array
              items: {$ref: "#/components/schemas/Peer"}
            peer_security:
              description: The credentials that peers must present.
              enum: [none, secret, certificate, secret and certificate]
            plain_peers:
              type: array
              description: Members connected without encryption. Present only with `-accept-plain-peers`.
              items: {type: string}
            disk_full: {type: boolean, description: "Present if the node's disk is full."}
            halted:
              type: boolean
              description: Present if a table that cannot be read keeps the node from applying entries.
            trouble: {type: string, description: Why the node cannot serve. Absent if it can.}
            warnings: {$ref: "#/components/schemas/Warnings"}
    Peer:
      type: object
      required: [node_id, member_id, address, outgoing, incoming]
      properties:
        node_id:
          type: [string, "null"]
          description: "`null` if this node has not been in contact with the peer since it started."
        member_id: {type: string, pattern: "^[0-9a-f]+$"}
        address: {type: string, description: Replication address.}
        outgoing: {$ref: "#/components/schemas/PeerLink", description: From this node to the peer.}
        incoming: {$ref: "#/components/schemas/PeerLink", description: From the peer to this node.}
    PeerLink:
      type: object
      required: [connected, since_ms]
      properties:
        connected: {type: boolean}
        since_ms: {type: integer, minimum: 0, description: How long ago `connected` took its current value.}
        cause:
          description: Why the last connection or attempt failed. Absent while connected, or if this node cannot tell.
          enum: [timeout, refused, no_route, name_not_found, secret, certificate, other_cluster, rejected, closed]
        diagnosis: {type: string, description: "The cause and what to check, for people. Absent while connected."}
    Member:
      type: object
      required: [node_id, member_id, address, api_address, api_url, role, leads]
      properties:
        node_id: {type: string}
        member_id: {type: string, pattern: "^[0-9a-f]+$"}
        address: {type: string, description: Replication address.}
        api_address:
          type: [string, "null"]
          description: The member's advertised API address; `null` if this node has not been in contact with it.
        api_url:
          type: [string, "null"]
          format: uri
        api_address_shared:
          description: |
            Present only if another member advertises the same address, so clients cannot be redirected to either. Give
            each its own `-advertise-addr`.
          type: boolean
          const: true
        role:
          description: |
            A `voter` counts toward the majority. A `learner` receives the log and serves reads, but does not vote. A
            `learner-to-voter` becomes a voter once it has caught up: it lacks at most 1,024 committed entries, or keeps
            receiving new ones within the shortest `-election-timeout`.
          enum: [voter, learner, learner-to-voter]
        leads: {type: boolean}
        match_index:
          $ref: "#/components/schemas/Index"
          description: |
            The last entry replicated to the member. Only the leader reports this and the following fields, and only for
            other members.
        lag: {type: integer, minimum: 0, description: How many entries the member lacks.}
        last_contact_ms:
          type: integer
          minimum: 0
          description: Milliseconds since the member's last message. Absent until this leader has received one.
        silent_ms:
          type: integer
          description: Milliseconds since the member's last message or, if there is none yet, since the election.
          minimum: 0
        snapshot_percent:
          type: integer
          description: Present only while the leader is sending the member a snapshot.
          minimum: 0
          maximum: 100

    Failure:
      type: object
      required: [success, error, code]
      properties:
        success: {const: false}
        error: {type: string, description: "One sentence: the cause, and what would be accepted."}
        code: {$ref: "#/components/schemas/FailureCode"}
        hint: {$ref: "#/components/schemas/Hint"}
        element:
          type: integer
          minimum: 0
          description: The position of the faulty element in a list of a batch or transaction, from 0.
        limit:
          type: string
          description: With `too_large`, the node's flag for the limit, such as `-max-value-bytes`, if it has one.
        oldest: {type: integer, format: int64, minimum: 0, description: "With `gone`, where the node's history begins."}
        oldest_time: {type: string, format: date-time}
        candidates:
          type: array
          description: The states that a time may stand for, because it has a fraction or a clock was wrong.
          items: {$ref: "#/components/schemas/PastIndex"}
        next_path:
          type: string
          format: uri-reference
          description: With `gone` for a page of a range, the same page with `pages=latest`.
        version:
          type: [integer, "null"]
          format: int64
          description: With `precondition_failed`, the key's version; `null` if there is no such key.
          minimum: 1
        lease:
          $ref: "#/components/schemas/LeaseID"
          description: With `precondition_failed`, the key's lease, if any.
        outcome:
          description: |
            For writes: `not_applied` if it had no effect and never will, `unknown` if it may take effect, now or later.
          enum: [not_applied, unknown]
        replayed: {$ref: "#/components/schemas/Replayed"}
    Replayed:
      description: |
        Present only if this replays the response to an earlier request with the same `Idempotency-Key`, including a 412
        or an `else` branch. It describes the past: a lock taken by the original request may have expired since. Values
        that a transaction read are not kept and appear as `omitted`.
      type: boolean
      const: true
    Hint:
      type: string
      description: |
        Names the leader in a redirect. Also present if the key in the path is a word that happens to be valid Base64,
        such as `greeting`.
    FailureCode:
      description: A machine-readable error code. Its meaning never changes.
      enum:
        - not_leader
        - other_node
        - bad_request
        - unauthorized
        - forbidden
        - key_not_found
        - lease_not_found
        - member_not_found
        - token_not_found
        - path_not_found
        - method_not_allowed
        - body_too_slow
        - conflict
        - gone
        - precondition_failed
        - too_large
        - unsupported_media_type
        - expectation_failed
        - idempotency_key_reused
        - idempotency_key_forgotten
        - idempotency_key_superseded
        - too_many_idempotency_keys
        - overloaded
        - head_too_large
        - not_enabled
        - no_leader
        - leader_unreachable
        - behind
        - not_ready
        - busy
        - timed_out
        - outcome_unknown
        - too_many_connections
        - node_failed
        - disk_full
