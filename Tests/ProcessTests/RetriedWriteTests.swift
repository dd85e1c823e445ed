import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Writes that clients retry until they get a response.
    @Suite struct RetriedWriteTests {
        /// Shells increment a counter with curl while leaders are killed, and no increment is applied twice.
        @Test func curlRetriesWithAnIdempotencyKeyApplyOnce() throws {
            let increments = Repetitions.count("VIK_CURL_INCREMENTS", default: 160)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let client = try cluster.waitForLeader().client()
            #expect(try client.request("PUT", "/raw/visits", body: "0").status == 200)
            let script = """
                send() { curl -s --retry 20 --retry-all-errors --retry-delay 1 "$@"; }
                for number in $(seq \(increments / 4)); do
                  while :; do
                    count=$(send -D head$1 "$2/raw/visits"); tag=$(sed -n 's/^ETag: //p' head$1 | tail -n 1 | tr -d '\\r')
                    status=$(send -o answer$1 -w '%{http_code}' -X PUT --data-binary $((count + 1)) -H "If-Match: $tag" \\
                      -H "Idempotency-Key: $(cat /proc/sys/kernel/random/uuid)" "$2/raw/visits")
                    case $status in 200) break ;; 412) ;; *) cat answer$1 >&2; exit 1 ;; esac
                  done
                  grep -q replayed answer$1 && echo replayed
                done
                exit 0
                """
            TextFile.write(script, to: directory.path + "/count.sh")
            let shells = try (0..<4).map { number in
                try ChildProcess(
                    "/bin/sh",
                    [
                        "-c",
                        "cd \(directory.path) && exec sh count.sh \(number) http://127.0.0.1:\(cluster.nodes[number % 3].apiPort)",
                    ], logs: "\(directory.path)/shell\(number)")
            }
            defer { for shell in shells { shell.kill() } }
            var kills = 0
            while shells.contains(where: { $0.ended == nil }) {
                usleep(1_500_000)
                let leader = try cluster.waitForLeader()
                leader.kill()
                kills += 1
                usleep(300_000)
                try leader.start()
            }
            for shell in shells { #expect(try shell.wait(within: 60) == .code(0), "\(shell.errors)") }
            let replayed = shells.reduce(0) { $0 + $1.output.split(separator: "\n").count }
            #expect(kills > 1)
            print("\(increments) increments, \(kills) leaders killed, \(replayed) answers to a repetition")
            #expect(try cluster.waitForLeader().client().request("GET", "/raw/visits").text == "\(increments / 4 * 4)")
        }
    }
}
