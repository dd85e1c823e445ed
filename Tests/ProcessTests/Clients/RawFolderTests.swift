import Testing
import VikTestSupport

extension ProcessTests {
    /// `GET /raw/PREFIX/`.
    @Suite(.needs(.curl, .jq, .python3)) struct RawFolderTests {
        /// Shell functions. `fill` stores that many empty values under a prefix.
        private static let functions = #"""
            put() { vikdb put "$@" >/dev/null; }
            get() { curl -s "$VIKDB_ENDPOINTS/raw/$@"; }
            status() { get "$@" -o body -w '%{http_code}\n'; }
            tag() { get "$1" -I | sed -n 's/^ETag: \(.*\)\r/\1/p'; }
            fill() { jq -nc "range($2) | {key: \"$1\(.)\" | @base64, value: \"\"}" | vikdb import - >/dev/null; }
            await_waiters() {
                until curl -s $VIKDB_ENDPOINTS/metrics | grep -qx "vikdb_watchers $1"; do sleep 0.05; done
            }

            """#

        private func expect(
            _ script: String, prints lines: String..., sourceLocation: SourceLocation = #_sourceLocation
        ) throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(Self.functions + script)
            #expect(run.output == lines.joined(separator: "\n") + "\n", "\(run.errors)", sourceLocation: sourceLocation)
        }

        @Test func folderIsTheObjectThatTheWatchCommandPrints() throws {
            try expect(
                #"""
                get c/; put c other; put c0 other; put c/ marker; before=$(vikdb put c/d/e ''); put 'c/"é' 😀
                python3 -c 'print(*map(chr, range(128)))' | put c/all -file -
                get c/ | cmp - <(vikdb watch -state c/ -limit 1) && get "c/?at=$before"; get c%2F; echo
                """#, prints: "{}", #"{"c/":"marker","c/d/e":""}"#, "marker")
        }

        @Test func prometheusGetsATargetForEachKeyAndSeesThoseThatAreNoAddress() throws {
            try expect(
                #"""
                get 's/?format=prometheus'; put s/web/1 10.0.0.7:80; echo '[::1]:81' | put s/2 -file -
                put 's/"' 'http://secret:80'; put -key-encoding hex 732fff2f31 host:82
                get 's/?format=prometheus' | jq -r '.[] | [.targets[], .labels[]] | join(" ")'; get s/web/
                status 's/?format=yaml'; status 's/2?format=prometheus'
                put t/1 0.0.0.0:9100; put t/2 '[::]:9100'; get 't/?format=prometheus' | jq -r '.[].targets[]' | uniq
                """#, prints: "[]", #"not-an-address.invalid:99999 s/" s/ s/""#, "[::1]:81 s/2 s/",
                "10.0.0.7:80 s/web/1 s/web/", "host:82 s/%FF/1 s/%FF/", #"{"s/web/1":"10.0.0.7:80"}"#, "400", "400",
                "not-an-address.invalid:99999")
        }

        @Test func valueIsLabelledAsJSONOnlyIfItIsJSONAndThatIsAskedFor() throws {
            try expect(
                #"""
                put json '{"a": [1]}'; put page '<script>alert(1)</script>'
                type() { get $1 -H "Accept: $2" -o body -D head -w '%{content_type} '; grep -ci 'nosniff\|^vary: accept' head; }
                type json application/json; cat body; echo; type json 'text/html, Application/JSON; q=0.5'
                for types in '*/*' 'application/json;q=0.0' application/json-seq text/html; do type json "$types"; done | uniq
                type page 'application/json, text/html'
                get json -H "If-None-Match: $(tag json)" -i | grep -ci ' 304 \|^vary: accept'
                """#, prints: "application/json 2", #"{"a": [1]}"#, "application/json 2", "application/octet-stream 2",
                "application/octet-stream 2", "2")
        }

        @Test func tagChangesExactlyWhenTheObjectDoes() throws {
            try expect(
                #"""
                put c/a 1; known="If-None-Match: $(tag c/)"
                put c/a 1; status c/ -H "$known"; put c/b 1; status c/ -H "$known"
                vikdb delete c/b; status 'c/?wait=1' -H "$known"; status c/ -H 'If-Match: "1"'
                """#, prints: "304", "200", "304", "412")
        }

        @Test func waitersOutlastWritesThatChangeNothingAndSeeAnExpiry() throws {
            try expect(
                #"""
                put c/a 1; known="If-None-Match: $(tag c/)"
                for n in $(seq 20); do get 'c/?wait=100' -H "$known" >got$n & done
                await_waiters 20; put c/a 1 -ttl 1; wait; cat got* | uniq -c | xargs
                """#, prints: "20 {}")
        }

        @Test func folderThatIsTooLargeOrNotTextIsAnError() throws {
            try expect(
                #"""
                fill a/ 10000; get a/ | jq length; put a/x ''; status a/; grep -c '10000 keys.*/kv/range' body
                large() { yes | head -c 1000000 | put b/$1 -file -; }
                for n in $(seq 8); do large $n; done; status b/; large 9; status b/
                printf '\377' | put c/logo -file -; status c/; grep -c 'c/logo.*/kv/range' body
                """#, prints: "10000", "413", "1", "200", "413", "409", "1")
        }

        @Test(.needsReleaseBuild) func waitersShareOneWholeReadAmongVeryManyDeletedKeys() throws {
            try expect(
                #"""
                fill c/m 120000; vikdb delete -prefix c/m >/dev/null; put c/a 1; last=$(vikdb put c/z 2)
                get "c/?at=$last"; known="If-None-Match: $(tag c/)"
                for n in $(seq 40); do get 'c/?wait=100' -H "$known" >got$n & done
                await_waiters 40; put c/a 3; wait; sort -u got*
                """#, prints: #"{"c/a":"1","c/z":"2"}"#, #"{"c/a":"3","c/z":"2"}"#)
        }

        @Test func rightsMustCoverThePrefixAndLastUntilTheResponse() throws {
            try expect(
                #"""
                export VIKDB_TOKEN=$(vikdb token create admin -allow admin); known="If-None-Match: $(tag c/d/)"
                reader="Authorization: Bearer $(vikdb token create reader -allow read:c/d/)"
                status 'c/d/?wait=100' -H "$reader" -H "$known" >waited & await_waiters 1
                vikdb token mode enforce >/dev/null
                for path in c/d/ c/ 'c/d/?at=2'; do status $path -H "$reader"; done
                vikdb token delete reader >/dev/null; put c/d/secret 1; wait; cat waited
                """#, prints: "200", "403", "403", "401")
        }

        /// Together the responses exceed `-max-answer-memory`, and none is read until all have begun.
        @Test func slowWaitersShareOneBodyAndKeepTheirConnections() throws {
            try expect(
                #"""
                for n in $(seq 8); do yes abcdefghij | head -c 1000000 | put c/$n -file -; done
                python3 - ${VIKDB_ENDPOINTS#*//} $(tag c/) <<'END' &
                import http.client, json, sys
                clients = [http.client.HTTPConnection(sys.argv[1]) for _ in range(40)]
                for client in clients:
                    client.request("GET", "/raw/c/?wait=100", headers={"If-None-Match": sys.argv[2]})
                responses = [client.getresponse() for client in clients]
                print([len(json.loads(body)) for body in {response.read() for response in responses}])
                clients[0].request("GET", "/raw/c/new")
                print(clients[0].getresponse().read().decode())
                END
                await_waiters 40; put c/new done; wait
                """#, prints: "[9]", "done")
        }
    }
}
