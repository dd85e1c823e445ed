import NIOCore
import Testing
import VikNode
import VikPlatform
import VikRecovery
import VikService
import VikServiceTestSupport
import VikStorage
import VikTestSupport
import VikWire

/// How a node produces a backup, part by part.
@Suite struct BackupStreamingTests {
    private static func part(_ outcome: AnyOutcome?) throws -> BackupPart {
        guard case .part(let part, _)? = outcome else {
            throw Surprise(outcome: "\(String(describing: outcome))")
        }
        return part
    }

    private struct Surprise: Error {
        var outcome: String
    }

    private func ask(_ node: ShellHarness, _ step: BackupStep) -> AnyOutcome? {
        let requestID = node.backUp(step)
        node.run(.log, .apply, .read, .disk, .fetch, .snapshot)
        // The frames of a part must be in order even if they are compressed in reverse.
        while node.waitingJobs(.compress) > 0 { node.runNewest(.compress) }
        return node.outcome(of: requestID)
    }

    /// A backup reflects the moment it began, regardless of later writes.
    @Test func backupIsASnapshotOfTheMomentItBegan() throws {
        let node = try ShellHarness()
        let value = [UInt8](repeating: 9, count: 700_000)
        for number in 0..<6 { _ = node.put(value, key: "key\(number)") }
        node.run(.log, .apply)
        var part = try Self.part(ask(node, .begin(.linearizable)))
        var bytes = Array(part.bytes.readableBytesView)
        // The next client has to wait, and cannot access this backup by guessing.
        guard case .notServed(.backupUnderWay)? = ask(node, .begin(.linearizable)) else {
            Issue.record("two backups at once")
            return
        }
        guard case .notServed(.gone)? = ask(node, .next(part.id &+ 1)) else {
            Issue.record("a backup with another number")
            return
        }
        while !part.isLast {
            _ = node.put([1], key: "later")
            _ = node.delete("key0")
            node.run(.log, .apply)
            part = try Self.part(ask(node, .next(part.id)))
            bytes += part.bytes.readableBytesView
        }
        var isRead = false
        var reader = try BackupReader { () throws(BackupError) in
            defer { isRead = true }
            return isRead ? ByteBuffer() : ByteBuffer(bytes: bytes)
        }
        var keys: [String] = []
        while try reader.next({ key, _, _ in keys.append(String(decoding: key, as: UTF8.self)) }) != nil {}
        #expect(keys == (0..<6).map { "key\($0)" })
        // There is room for the next one.
        _ = try Self.part(ask(node, .begin(.stale)))
    }

    @Test func damageFailsTheBackupAndLeavesTheNodeRunning() throws {
        let disk = MemoryFileSystem()
        let node = try ShellHarness(fileSystem: disk)
        var random = SplitMix64(seed: 1)
        let value = (0..<10_000).map { _ in UInt8.random(in: 0...255, using: &random) }
        for number in 0..<8 { _ = node.put(value, key: "key\(number)") }
        node.run(.log, .apply)
        node.engine.requestFlush()
        node.tick(45, running: Lane.allCases)
        let tables = try disk.list("/tables").filter { $0.hasSuffix(".sst") }
        // The first block is cached.
        for table in tables { disk.corrupt("/tables/" + table, at: 45_000, xor: 1) }

        let outcome = ask(node, .begin(.linearizable))

        guard case .notServed(.notReady(let reason))? = outcome else {
            Issue.record("\(String(describing: outcome)) with the tables \(tables)")
            return
        }
        #expect(tables.contains { reason.contains($0) })
        #expect(node.failure == nil)
        #expect(node.lines.contains { $0.contains("a file is damaged") })
        // The next one is rejected without reading.
        let next = node.backUp(.begin(.stale))
        node.run(.log, .apply, .read)
        guard case .notServed(.notReady)? = node.outcome(of: next) else {
            Issue.record("the next backup has begun")
            return
        }
    }

    /// A client that disappears silently does not pin the state forever.
    @Test func abandonedBackupExpiresAndAllowsTheNextOne() throws {
        var options = ShellHarness.impatient
        options.backupTimeout = 300
        let node = try ShellHarness(options: options)
        let value = [UInt8](repeating: 9, count: 1 << 20)
        for number in 0..<3 { _ = node.put(value, key: "key\(number)") }
        node.run(.log, .apply)
        let part = try Self.part(ask(node, .begin(.linearizable)))
        #expect(!part.isLast)
        node.tick(500, running: [.log, .apply, .read, .disk, .fetch, .snapshot, .compress])
        guard case .notServed(.gone)? = ask(node, .next(part.id)) else {
            Issue.record("it is still there")
            return
        }
        _ = try Self.part(ask(node, .begin(.linearizable)))
    }
}
