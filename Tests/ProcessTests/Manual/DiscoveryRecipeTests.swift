import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The commands of docs/discovery.md, with nginx and Prometheus.
    @Suite(.needs(.curl, .jq, .nginx, .pkill, .prometheus, .python3)) struct DiscoveryRecipeTests {
        /// The first block of a page in this language.
        private static func block(_ language: String, of page: String) throws -> String {
            let parts = TextFile.read(Repository.root + "/docs/" + page).split(separator: "```\(language)\n")
            return String(try #require(parts.dropFirst().first?.split(separator: "```").first))
        }

        /// Shell functions. `instance` starts a web server, and registers it for as long as its file `health` exists.
        /// A check is killed after `-every`, so that is longer than a stall of the machine.
        private static let functions = #"""
            trap 'kill $(jobs -p) $(cat nginx.pid 2>/dev/null) 2>/dev/null; wait' EXIT
            instance() {
                mkdir $1; echo ok >$1/health; : >$1/metrics
                python3 -m http.server -b 127.0.0.1 -d $1 $1 >/dev/null 2>&1 &
                vikdb register services/web/$1 127.0.0.1:$1 -ttl 5s -every 4s -timeout 1m \
                    -check "curl -fsS http://127.0.0.1:$1/health" &
            }

            """#

        /// At the end, the node is down for longer than the time to live.
        @Test func failingServiceLeavesNginxButAnOutageRemovesNobody() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            let front = Ports.take()
            let first = Ports.take()
            let second = Ports.take()
            let render = Example("render-nginx.sh").text.replacing(":8000", with: ":\(front)")
            TextFile.write(render, to: shell.path("render-nginx.sh"))
            let script = """
                chmod +x render-nginx.sh
                instance \(first); instance \(second)
                \(try Self.block("bash", of: "discovery.md").dropLast()) >reloads &
                await() { until [ "$(tail -1 reloads | grep -o server | wc -l)" = $1 ]; do sleep 0.1; done; }
                await 2; rm \(second)/health; await 1; tail -1 reloads
                state() { vikdb scan -prefix services/ -output json; cat reloads; }
                state >before; touch ready; until [ -e restarted ]; do sleep 0.1; done
                sleep 2; state | diff before - && curl -s 127.0.0.1:\(front)/health 127.0.0.1:\(front)/health
                """
            let session = try shell.start("recipe", Self.functions + script)
            defer {
                session.signal(SIGTERM)
                _ = try? session.wait()
            }
            try poll(for: "the example; \(session.output)\(session.errors)") {
                access(shell.path("ready"), F_OK) == 0 ? () : nil
            }
            node.process.kill()
            sleep(6)
            try node.process.start()
            try node.waitUntilReady()
            TextFile.write("", to: shell.path("restarted"))
            #expect(try session.wait() == .code(0), "\(session.errors)")
            #expect(session.output == "loaded server 127.0.0.1:\(first);\nok\nok\n")
        }

        @Test func prometheusFollowsRegistrationsOverHTTPSWhileAnInstanceAndTheLeaderDie() throws {
            let apiPorts = (0..<3).map { _ in Ports.take() }
            let peerPorts = (0..<3).map { _ in Ports.take() }
            let web = Ports.take()
            let first = Ports.take()
            let second = Ports.take()
            let shell = CommandShell(endpoints: apiPorts.map { "https://127.0.0.1:\($0)" })
            let configuration = try Self.block("yaml", of: "discovery.md").replacing("10s", with: "200ms")
            TextFile.write("global: {scrape_interval: 1s}\n" + configuration, to: shell.path("template.yml"))
            let members = peerPorts.map { "127.0.0.1:\($0)" }.joined(separator: ",")
            let script = #"""
                umask 077; certificates=\#(Repository.root.shellQuoted)/Tests/Fixtures/Certificates
                cat "$certificates"/authority.pem >ca.pem; cat "$certificates"/node.pem >node.pem
                cat "$certificates"/node.key >node.key; vikdb secret >secret; echo root.$(vikdb secret) >root.token
                node() {
                    env -u VIKDB_ENDPOINTS vikdb -node-id n$1 -addr 127.0.0.1:$1 -replication-port $2 -data-dir n$1 \
                        -cluster \#(members) -cluster-secret-file secret -root-token-file root.token \
                        -tls-cert-file node.pem -tls-key-file node.key 2>n$1.log &
                    echo $! >n$1.pid
                }
                \#(zip(apiPorts, peerPorts).map { "node \($0) \($1)" }.joined(separator: "; "))
                export VIKDB_TLS_CA_FILE=ca.pem VIKDB_TOKEN_FILE=root.token
                vikdb put services/web/typo http://10.0.0.7 -timeout 1m >/dev/null
                vikdb token create prometheus -allow read:services/ -timeout 1m >vikdb.token
                instance \#(first); instance \#(second)
                find() {
                    for port in \#(apiPorts.map(String.init).joined(separator: " ")); do
                        curl -s --cacert ca.pem -H "Authorization: Bearer $(cat root.token)" \
                            https://127.0.0.1:$port/cluster/status | jq -r "select(.is_leader == $1) | $port"
                    done | head -1 | grep .
                }
                until follower=$(find false) && leader=$(find true) && [ $leader != $follower ]; do sleep 0.1; done
                curl -s --cacert ca.pem -o /dev/null -w '%{http_code}\n' \
                    "https://127.0.0.1:$follower/raw/services/?format=prometheus"
                sed "s/db.example.com:8080/127.0.0.1:$follower/" template.yml >prometheus.yml
                prometheus --config.file prometheus.yml --storage.tsdb.path metrics \
                    --web.listen-address 127.0.0.1:\#(web) 2>prometheus.log &
                targets() {
                    curl -s 127.0.0.1:\#(web)/api/v1/targets |
                        jq -r '.data.activeTargets[] | "\(.labels.service) \(.labels.instance) \(.health)"' | sort -k 3
                }
                await() { until targets >list && [ "$(cut -d ' ' -f 3 list | xargs)" = "$1" ]; do sleep 0.2; done; }
                await 'down up up'
                kill -9 $(cat n$leader.pid); rm \#(second)/health
                await 'down up'; cat list
                """#
            let run = try shell.run(Self.functions + script)
            #expect(run.output == "401\nweb services/web/typo down\nweb 127.0.0.1:\(first) up\n", "\(run.errors)")
        }

        /// Runs the unit's command without systemd, and stops it as systemd does. Its dependencies are not tested.
        @Test func commandOfTheUnitRegistersUntilItIsStopped() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let unit = try Self.block("ini", of: "discovery.md")
            let command = try #require(unit.firstMatch(of: /ExecStart=(.*)/)?.1)
                .replacing("%H", with: "host")
                .replacing("10.0.0.7:80/health", with: "127.0.0.1:\(node.process.apiPort)/livez")
            let run = try CommandShell(node).run(
                "\(command) & vikdb get services/web/host -wait 50s; kill $!; wait $!; echo $?; vikdb scan -count")
            #expect(run.output == "10.0.0.7:80\n0\n0\n", "\(run.errors)")
        }
    }
}
