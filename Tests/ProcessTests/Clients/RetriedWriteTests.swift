import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Writes that clients retry until they get a response.
    @Suite(.needs(.curl)) struct RetriedWriteTests {
        /// Shells increment a counter with curl while leaders are killed, and no increment is applied twice.
        @Test func curlRetriesWithAnIdempotencyKeyApplyOnce() throws {
            let increments = Repetitions.count("VIK_CURL_INCREMENTS", sample: 30, exhaustive: 160)
            let incrementsPerKill = 10
            let kills = max(2, increments / incrementsPerKill)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            for node in cluster.nodes { try node.waitUntilReady() }
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            try cluster.putAtLeader("/raw/visits", body: "0")
            // Each shell prints one line for each of its increments.
            let script = """
                send() { curl -s --retry 20 --retry-all-errors --retry-delay 1 "$@"; }
                while [ -e running ]; do
                  while :; do
                    send -D head$1 -o count$1 "$2/raw/visits"; count=$(cat count$1)
                    tag=$(sed -n 's/^ETag: //p' head$1 | tail -n 1 | tr -d '\\r')
                    status=$(send -o answer$1 -w '%{http_code}' -X PUT --data-binary $((count + 1)) -H "If-Match: $tag" \\
                      -H "Idempotency-Key: $(cat /proc/sys/kernel/random/uuid)" "$2/raw/visits")
                    case $status in 200) break ;; 412) ;; *) cat answer$1 >&2; exit 1 ;; esac
                  done
                  if grep -q replayed answer$1; then echo replayed; else echo applied; fi
                done
                exit 0
                """
            TextFile.write("", to: directory.path + "/running")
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
            func outcomes() -> [Substring] { shells.flatMap { $0.output.split(separator: "\n") } }
            func waitForIncrements() throws {
                let target = outcomes().count + incrementsPerKill
                try poll(for: "\(target) increments; \(shells.map(\.errors))") { outcomes().count >= target ? () : nil }
            }
            for _ in 0..<kills {
                try waitForIncrements()
                let leader = try cluster.waitForLeader()
                leader.kill()
                usleep(300_000)
                try leader.start()
            }
            try waitForIncrements()
            unlink(directory.path + "/running")
            for shell in shells { #expect(try shell.wait() == .code(0), "\(shell.errors)") }
            let total = outcomes().count
            let replayed = outcomes().count { $0 == "replayed" }
            print("\(total) increments, \(kills) leaders killed, \(replayed) answers to a repetition")
            let visits = try retryingUnavailable("the counter") {
                try cluster.waitForLeader().client().request("GET", "/raw/visits")
            }
            #expect(visits.text == "\(total)")
        }
    }
}
