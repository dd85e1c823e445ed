import Foundation
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct ThreadLimitTests {
        /// A stop syncs the log, which a busy disk can delay. So the best of several attempts counts: a node that waits
        /// for a thread is slow in all of them.
        @Test func nodeThatCannotStartAThreadStopsPromptly() throws {
            var attempts: [Double] = []
            for _ in 0..<4 {
                let seconds = try Self.secondsToStopAtTheThreadLimit()
                if seconds < 2 { return }
                attempts.append(seconds)
            }
            Issue.record("every attempt was slow: \(attempts)")
        }

        private static func secondsToStopAtTheThreadLimit() throws -> Double {
            let system = try OddSystem()
            let path = system.directory.path + "/node"
            let limit = system.directory.path + "/limit"
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: path,
                prefix: system.prefix("VIK_THREAD_LIMIT=\(limit)"), flags: [])
            defer { extendLifetime(system) }
            defer { node.kill() }
            try node.start()
            try node.waitUntilReady()
            // The concurrency runtime keeps the threads that the start used for five seconds.
            sleep(6)
            let threads = try FileManager.default.contentsOfDirectory(
                atPath: "/proc/\(try #require(node.processID))/task"
            ).count
            TextFile.write(String(repeating: ".", count: threads), to: limit)
            let start = monotonicNanoseconds()
            node.signal(SIGTERM)
            #expect(try node.waitForExit() == .code(0), "\(node.log)")
            return secondsSince(start)
        }
    }
}
