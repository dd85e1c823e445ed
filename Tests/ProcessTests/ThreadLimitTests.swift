import Foundation
import Testing
import VikTestSupport

extension ProcessTests {
    @Suite struct ThreadLimitTests {
        @Test func nodeThatCannotStartAThreadStopsPromptly() throws {
            let system = try OddSystem()
            let (path, limit) = (system.directory.path + "/node", system.directory.path + "/limit")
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
            node.signal(SIGTERM)
            #expect(try node.waitForExit(within: 2) == .code(0), "\(node.log)")
        }
    }
}
