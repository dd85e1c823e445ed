import Foundation
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct ThreadLimitTests {
        @Test(.tags(.realTime)) func nodeThatCannotStartAThreadStopsPromptly() throws {
            #expect(try Self.secondsToStopAtTheThreadLimit() < 2)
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
