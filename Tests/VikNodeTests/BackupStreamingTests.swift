import NIOCore
import Testing
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikStorage
import VikStoreTools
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
