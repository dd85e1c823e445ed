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

        /// After the page's example, the node is down for longer than the time to live.
        @Test func failingServiceLeavesNginxAndPrometheusButAnOutageRemovesNobody() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            let ports = (0..<4).map { _ in Ports.take() }.sorted { "\($0)" < "\($1)" }
            func withOwnPorts(_ text: String) -> String {
                text.replacing(/\b(8000|8001|8002|9090)\b/) { match in
                    "\(ports[["8000", "8001", "8002", "9090"].firstIndex(of: match.1)!])"
                }
            }
            let setUp = """
                trap 'kill $(jobs -p) $(cat nginx.pid); wait' EXIT

                """
            let outage = """
                state() { vikdb scan -prefix services/ -output json; cat reloads; targets; }
                state >before; touch ready; until [ -e restarted ]; do sleep 0.1; done
                sleep 2; state | diff before - && curl -s 127.0.0.1:8000/health 127.0.0.1:8000/health
                """
            let recipe = try Self.block("bash", of: "reloading.md") + Self.block("bash", of: "discovery.md")
            let session = try shell.start("recipe", withOwnPorts(setUp + recipe + outage))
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
            #expect(session.output == withOwnPorts(try Self.block("text", of: "discovery.md")) + "ok\nok\n")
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
