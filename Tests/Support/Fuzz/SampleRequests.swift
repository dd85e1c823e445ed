/// Valid requests for most routes and fields. The last request of each sample succeeds.
enum SampleRequests {
    static let raw: [String] = [
        "GET /health HTTP/1.0\r\n\r\n",
        "PUT /raw/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx"
            + "GET /raw/a HTTP/1.1\r\nHost: localhost:8080\r\nConnection: close\r\n\r\n",
        "PUT /kv/YQ== HTTP/1.1\r\nHost: [::1]\r\nTransfer-Encoding: chunked\r\nContent-Type: application/json\r\n\r\n"
            + "9;x=y\r\n{\"value\":\r\n7\r\n\"YQ==\"}\r\n0\r\nTrailer: x\r\n\r\n",
        "HEAD http://localhost/ui HTTP/1.1\r\nHost: localhost\r\nAccept: text/html\r\nSec-Fetch-Site: none\r\n\r\n",
    ]

    /// In the short form: the method and target, any header lines, and optionally an empty line and the body.
    static let sequences: [[String]] = keys + transactions + leases + history + administration + etcd

    private static let put: String = "PUT /raw/f/a\n\n1"
    /// Only etcd's route lets a client choose the lease's id, which the later requests need.
    private static let grant: String = "POST /v3/lease/grant\n\n" + #"{"TTL":30,"ID":2}"#

    private static let keys: [[String]] = [
        ["PUT /kv/YQ==?forward=true\nIf-None-Match: *\n\n" + #"{"value":"Yg==","ttl":5}"#, "GET /kv/YQ==?min_index=2"],
        [put, "PUT /raw/f/a?keep_ttl=true\nIf-Match: \"2\"\nIdempotency-Key: k\nIdempotency-Since: 1\n\n2"],
        ["1", "1", "2"].map { number in
            "PUT /raw/f/a\nIdempotency-Key: slot.3b241101e2bb42558caf4136c566a962.\(number).9f86d081884c7d65\n\n1"
        },
        [put, "POST /raw/f/a?increment=-5&ttl=9", "GET /raw/f/?consistency=stale", "DELETE /raw/f/a\nIf-Match: *"],
        [put, "GET /raw/f/a?wait=1\nIf-None-Match: \"1\"\nAuthorization: Basic YTpi", "HEAD /raw/f/a"],
        ["POST /kv/batch\n\n" + #"{"keys":["YQ==","Yg=="],"values":["","AA=="],"ttl":60}"#],
        [
            "POST /kv/multi\n\n"
                + #"{"requests":[{"method":"PUT","path":"/kv/YQ==","idempotency_key":"a","if_none_match":"*","#
                + #""body":{"value":"AA==","ttl":60}},{"method":"DELETE","path":"/kv/Yg","idempotency_key":"b"},"#
                + #"{"method":"POST","path":"/kv/txn","idempotency_key":"c","#
                + #""body":{"then":[{"op":"increment","key":"Yw=="}]}}]}"#
        ],
        [put, "GET /kv/range?prefix=f/&separator=/&limit=5&keys_only=true", "GET /kv/range?order=desc&snapshot=true"],
        [
            put, "POST /kv/range\n\n" + #"{"start_key":"YQ==","end_key":"eg==","limit":3}"#,
            "DELETE /kv/range?prefix=f/",
        ],
        [put, "GET /kv/watch?prefix=f/&key=a&initial=true\nAccept: text/event-stream"],
    ]

    private static let transactions: [[String]] = [
        [
            #"{"if":[{"key":"Zi9h","target":"version","op":">","value":1},"#
                + #"{"key":"YQ==","target":"exists","value":false}],"#
                + #""then":[{"op":"put","key":"YQ==","value":"","ttl":7,"previous":true},"#
                + #"{"op":"delete","key":"Yg=="}],"#
                + #""else":[{"op":"get","key":"Zi9h"}]}"#
        ],
        [
            #"{"if":[{"key":"Zi9h","target":"number","op":"<","value":9}],"#
                + #""then":[{"op":"increment","key":"Zi9h","by":5},"#
                + #"{"op":"delete_range","prefix":"Zw=="},{"op":"delete_range","start_key":"YQ==","end_key":"Yg=="}]}"#
        ],
        [#"{"then":[{"op":"touch","key":"Zi9h","ttl":5,"version":2}]}"#],
    ].map { [put, "POST /kv/txn\n\n" + $0.joined()] }

    private static let leases: [[String]] = [
        [grant, "PUT /raw/a?lease=2\n\nx", "POST /lease/renew\n\n" + #"{"ids":[2,3]}"#, "GET /lease/2"],
        [grant, "POST /lease\n\n" + #"{"ttl":30}"#, "GET /lease?limit=1", "DELETE /lease/2"],
    ]

    private static let history: [[String]] = [
        [put, put, "GET /history?prefix=f/&limit=2", "GET /history/diff?prefix=f/&since=2", "GET /raw/f/a?at=2"],
        [put, "GET /kv/range?at=2026-12-28T09:30:00Z", "GET /raw/f/a?at=@1767000000", "DELETE /history?through=2"],
    ]

    private static let administration: [[String]] = [
        ["GET /metrics", "GET /readyz?allow_full_disk=true", "GET /livez", "GET /cluster/status"],
        ["POST /cluster/members\n\n" + #"{"node_id":"b","address":"b:1"}"#, "POST /cluster/members/b/promote"],
        ["POST /cluster/leader\n\n" + #"{"node_id":"b"}"#, "DELETE /cluster/members/b", "GET /cluster/state-hash"],
        ["PUT /cluster/archive?cluster=00000000000000010000000000000001&through=1", "POST /maintenance/merge"],
        [
            "POST /auth/tokens\n\n" + #"{"name":"shop","allow":["read:shop/","write:shop/","history:","admin"]}"#,
            "POST /auth/tokens/shop/rotation", "POST /auth/tokens/shop/rotation/finish",
            "PUT /auth/mode\n\n" + #"{"mode":"observe"}"#, "DELETE /auth/tokens/shop", "GET /auth/tokens?limit=5",
        ],
        ["POST /auth/tokens\n\n" + #"{"name":"ci","allow":["metrics"],"ttl":60}"#, "GET /auth/tokens"],
    ]

    private static let etcd: [[String]] = [
        [
            ("lease/grant", #"{"TTL":"30","ID":7}"#),
            ("kv/put", #"{"key":"YQ==","value":"Yg==","lease":"7","prev_kv":true}"#),
            ("lease/keepalive", #"{"ID":"7"}"#), ("lease/timetolive", #"{"ID":7,"keys":true}"#),
            ("lease/revoke", #"{"ID":7}"#),
        ],
        [
            ("kv/put", #"{"key":"YQ=="}"#), ("kv/deleterange", #"{"key":"Yg==","range_end":"AA==","prev_kv":true}"#),
            ("kv/compaction", #"{"revision":"2"}"#),
            ("kv/range", #"{"key":"AA==","range_end":"AA==","limit":2,"sort_order":"DESCEND","sort_target":"MOD"}"#),
        ],
        [
            (
                "kv/txn",
                #"{"compare":[{"key":"YQ==","target":"CREATE","result":"EQUAL","create_revision":0}],"success":["#
                    + #"{"request_put":{"key":"YQ=="}},"#
                    + #"{"request_txn":{"success":[{"request_range":{"key":"Yg=="}}]}}],"#
                    + #""failure":[{"request_delete_range":{"key":"YQ=="}}]}"#
            )
        ],
        [("lock/lock", #"{"name":"YQ=="}"#), ("lock/unlock", #"{"key":"YS8y"}"#), ("maintenance/status", "{}")],
        [("auth/authenticate", #"{"name":"a","password":"b"}"#), ("watch", #"{"create_request":{"key":"YQ=="}}"#)],
    ].map { requests in requests.map { route, body in "POST /v3/\(route)\n\n\(body)" } }
}
