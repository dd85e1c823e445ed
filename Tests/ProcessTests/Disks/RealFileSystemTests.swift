import Glibc
import Synchronization
import Testing
import VikTestSupport

extension ProcessTests {
    /// A standalone node on ext4 and XFS, whose disk loses power, fails writes and has unreadable sectors. The
    /// simulator shares our beliefs about Linux, and these tests do not.
    @Suite(.needs(.loopDevices, .python3, .filefrag, .mkfsXFS)) struct RealFileSystemTests {
        /// Writes new keys, and remembers which were acknowledged.
        private final class Ledger: Sendable {
            private let sentCount = Atomic(0)
            private let acknowledged = Mutex<[Int]>([])

            var numbers: [Int] { acknowledged.withLock { $0 } }

            /// From a few bytes to several blocks.
            static func value(_ number: Int) -> String {
                String(repeating: "\(number) ", count: 1 + number * 37 % 1_500)
            }

            /// - Returns: whether the write was acknowledged.
            func put(_ client: HTTPClient) -> Bool {
                let number = sentCount.add(1, ordering: .relaxed).newValue
                let response = try? client.request("PUT", "/raw/key\(number)", body: Self.value(number))
                guard response?.status == 200 else { return false }
                acknowledged.withLock { $0.append(number) }
                return true
            }
        }

        private final class Machine {
            let disk: FaultyDisk
            let node: NodeProcess
            let ledger = Ledger()

            /// By default, a few hundred writes start segments, flushes and merges.
            init(_ format: FaultyDisk.Format, fileSize: String = "256KiB") throws {
                disk = try FaultyDisk(format)
                node = NodeProcess(
                    nodeName: "node", apiPort: Ports.take(), directory: disk.mountPoint, prefix: disk.prefix,
                    flags: ["-log-segment-size", fileSize, "-memtable-max-size", fileSize])
                try restart()
            }

            deinit {
                node.kill()
            }

            func write(_ count: Int) throws {
                let client = node.client()
                let target = ledger.numbers.count + count
                try poll(everyMilliseconds: 0, for: "\(count) writes; the log:\n\(node.log)") {
                    ledger.put(client) && ledger.numbers.count >= target ? () : nil
                }
            }

            /// Writes until the node has exited with an error.
            func writeUntilExit() throws {
                let client = node.client()
                try poll(for: "the node's exit") {
                    _ = ledger.put(client)
                    return (try? node.requireRunning()) == nil ? () : nil
                }
                #expect(try node.waitForExit() == .code(1))
            }

            /// Starts the node, and checks that it has every acknowledged write and accepts more.
            func restart() throws {
                node.kill()
                try node.start()
                try node.waitUntilReady()
                let rejected = try rejectedKeyCount()
                try #require(rejected == 0, "\(node.log)")
                try write(3)
            }

            func reboot() throws {
                node.kill()
                try disk.reboot()
                try restart()
            }

            /// Reads every acknowledged key. Each must have its value, or get a 503.
            func rejectedKeyCount() throws -> Int {
                let client = node.client()
                return try ledger.numbers.count { number in
                    let response = try client.request("GET", "/raw/key\(number)?consistency=stale")
                    if response.status == 503 { return true }
                    let isIntact = response.text == Ledger.value(number)
                    try #require(isIntact, "key\(number): \(response.status); the log:\n\(node.log)")
                    return false
                }
            }

            /// The last of the files that match.
            func file(_ pattern: String) throws -> String {
                String(try disk.run("ls \(pattern) | tail -n 1").dropLast())
            }

            /// Leaves all keys in one table, and restarts the node so that it has cached none.
            func flush() throws {
                #expect(try node.client().request("POST", "/maintenance/merge").status < 300)
                try poll(for: "a table") { try node.metric("vikdb_flushes_total") > 0 ? () : nil }
                node.kill()
                try node.start()
                try node.waitUntilReady()
            }
        }

        @Test(arguments: FaultyDisk.Format.allCases)
        func powerCutsUnderLoadLoseNoAcknowledgedWrite(format: FaultyDisk.Format) throws {
            let machine = try Machine(format)
            for round in 0..<Repetitions.count("VIK_POWER_CUTS", sample: 4, exhaustive: 12) {
                let target = machine.ledger.numbers.count + 40 + round * 53 % 150
                let stop = StopFlag()
                defer { stop.raise() }
                let writers = Workers(4) { [ledger = machine.ledger, node = machine.node] _ in
                    let client = node.client()
                    while !stop.isSet { _ = ledger.put(client) }
                }
                try poll(everyMilliseconds: 1, for: "writes") { machine.ledger.numbers.count >= target ? () : nil }

                machine.disk.cutPower()
                stop.raise()
                machine.node.kill()
                try writers.wait()

                try machine.reboot()
            }
            try machine.reboot()
        }

        /// The file system's journal still works, as when a thin pool is full, so the page cache outlasts the node.
        @Test(arguments: FaultyDisk.Format.allCases, ["unused part of wal/*.log", "wal/*.log", "wal/hard-state"])
        func restartAfterAFailedSyncLosesNoAcknowledgedWrite(format: FaultyDisk.Format, part: String) throws {
            let machine = try Machine(format, fileSize: "4MiB")
            try machine.write(20)
            let path = try machine.file(String(try #require(part.split(separator: " ").last)))
            let extents = try machine.disk.extents(of: path)
            machine.disk.failWrites(to: part.hasPrefix("unused") ? Array(extents.dropFirst()) : extents)
            try machine.writeUntilExit()
            #expect(machine.node.log.contains("\(path): Input/output error"), "\(machine.node.log)")

            machine.disk.endFaults()

            do {
                try machine.restart()
            } catch {
                // In Linux 7.3, ext4 cannot read the blocks of the failed write until it is mounted again.
                let readFailure = "read \(machine.disk.mountPoint)/\(path): Input/output error"
                guard format == .ext4, machine.node.log.contains(readFailure) else { throw error }
                try machine.reboot()
            }
            try machine.restart()
            try machine.reboot()
        }

        /// Whether writing such a record again would make it durable depends on the kernel.
        @Test(arguments: FaultyDisk.Format.allCases)
        func restartIgnoresARecordThatOnlyThePageCacheHas(format: FaultyDisk.Format) throws {
            let machine = try Machine(format, fileSize: "4MiB")
            // The record must lie inside a later folio.
            try machine.write(800)
            machine.disk.failWrites(to: try machine.disk.extents(of: try machine.file("wal/*.log")))
            _ = try? machine.node.client().request("PUT", "/raw/cached", body: "value")
            #expect(try machine.node.waitForExit() == .code(1))
            machine.disk.endFaults()

            try machine.restart()

            #expect(try machine.node.client().request("GET", "/raw/cached").status == 404)
            try machine.reboot()
        }

        @Test(arguments: FaultyDisk.Format.allCases)
        func diskThatFailsEveryWriteLosesNoAcknowledgedWrite(format: FaultyDisk.Format) throws {
            let machine = try Machine(format)
            try machine.write(150)
            machine.disk.failWrites(to: [0..<Int.max])
            try machine.writeUntilExit()

            machine.disk.cutPower()
            machine.disk.endFaults()

            try machine.reboot()
            try machine.reboot()
        }

        @Test(arguments: FaultyDisk.Format.allCases)
        func unreadableSectorOfATableFailsOnlyItsReads(format: FaultyDisk.Format) throws {
            let machine = try Machine(format, fileSize: "4MiB")
            try machine.write(150)
            try machine.flush()
            let table = try machine.file("sstables/*.sst")
            try machine.disk.failReads(of: table, at: 200_000)

            #expect((1...50).contains(try machine.rejectedKeyCount()))

            try machine.node.waitForLine("a file is damaged")
            let verification = try Finished(["verify"], at: [machine.node])
            #expect(verification.output.contains("damaged: \(table)"), "\(verification.output)")
            try machine.write(3)
            machine.disk.endFaults()
            #expect(try machine.rejectedKeyCount() == 0)
        }

        @Test(arguments: FaultyDisk.Format.allCases)
        func startWithAnUnreadableSectorNamesTheFileAndDestroysNothing(format: FaultyDisk.Format) throws {
            let machine = try Machine(format, fileSize: "4MiB")
            try machine.write(150)
            let sectors = [
                ("wal/*.log", 0), ("wal/*.log", 100_000), ("wal/hard-state", 0), ("wal/store-id", 0),
                ("sstables/CURRENT", 0), ("sstables/MANIFEST-*", 0),
            ]
            for (pattern, offset) in sectors {
                machine.node.kill()
                let path = try machine.file(pattern)
                try machine.disk.failReads(of: path, at: offset)

                try machine.node.start()

                #expect(try machine.node.waitForExit() == .code(1))
                let lastLine = try #require(machine.node.log.split(separator: "\n").last)
                #expect(lastLine.contains("\(path): Input/output error"), "\(lastLine)")
                machine.disk.endFaults()
                try machine.restart()
            }
            try machine.reboot()
        }
    }
}
