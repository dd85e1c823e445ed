import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A shell script follows configuration changes through a proxy, using only curl.
    @Suite(.needs(.curl, .nginx)) struct CurlWatchTests {
        /// Records the id of each change, and resumes from the last one when a stream ends.
        private static let script = """
            while [ ! -e end ]; do
              curl -sN "$1/kv/watch?prefix=config/&since=$(cat id)" | while read -r line; do
                id=$(echo "$line" | sed -n 's/^{"type":"[cp][a-z]*","id":\\([0-9]*\\).*/\\1/p')
                case $line in '{"type":"change"'*) echo "$id" >>changes ;; esac
                [ -z "$id" ] || echo "$id" >id
              done
              sleep 0.1
            done
            """

        @Test func curlWatcherMissesNoChangeDuringRollingRestarts() throws {
            let rounds = Repetitions.count("VIK_RESTARTS", sample: 1, exhaustive: 2)
            let cluster = ClusterProcess(flags: ["-forward-writes"])
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let proxy = try NginxProxy(before: cluster)
            defer { extendLifetime((cluster, proxy)) }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let first = try poll(for: "the first write") { () -> HTTPAnswer? in
                let answer = try? proxy.client().request(
                    "PUT", "/raw/config/0", body: "", headers: ["Idempotency-Key: 0"])
                return answer?.status == 200 ? answer : nil
            }
            let start = try #require(try first.json().version)
            TextFile.write("\(start)\n", to: directory.path + "/id")
            TextFile.write("", to: directory.path + "/changes")
            TextFile.write(Self.script, to: directory.path + "/follow.sh")
            let follower = try ChildProcess(
                "/bin/sh", ["-c", "cd \(directory.path) && exec sh follow.sh http://127.0.0.1:\(proxy.port)"],
                logs: directory.path + "/follower")
            defer { follower.kill() }

            let versions = Shared([String]())
            let end = StopFlag()
            let writer = Workers(1) { _ in
                let client = proxy.client()
                var number = 0
                while !end.isSet {
                    number += 1
                    // A write that fails at the proxy may have been applied. The idempotency key makes retries safe.
                    let answer = try? poll(for: "a write") {
                        let answer = try? client.request(
                            "PUT", "/raw/config/\(number % 9)", body: "\(number)",
                            headers: ["Idempotency-Key: \(number)"])
                        return answer?.status == 200 ? answer : nil
                    }
                    guard let version = try? answer?.json().version else { return }
                    versions.change { $0.append("\(version)") }
                    usleep(5_000)
                }
            }
            defer { end.raise() }
            for _ in 0..<rounds {
                for node in cluster.nodes {
                    sleep(1)
                    node.signal(SIGTERM)
                    #expect(try node.waitForExit() == .code(0))
                    try node.start()
                    try node.waitUntilReady()
                }
            }
            end.raise()
            try writer.wait()
            let changes = directory.path + "/changes"
            _ = try? poll(for: "the last change") {
                TextFile.read(changes).hasSuffix("\(versions.value.last!)\n") ? () : nil
            }
            TextFile.write("", to: directory.path + "/end")
            print("\(versions.value.count) changes followed over \(3 * rounds) restarts")
            #expect(TextFile.read(changes).split(separator: "\n").map(String.init) == versions.value)
        }
    }
}
