import NIOCore
import VikService
import VikServiceTestSupport
import VikStoreTools
import VikTestSupport
import VikWire

/// Clients that read backups concurrently with everything else. Each backup must equal the committed state at its
/// index.
extension Simulation {
    /// - Returns: whether the client continues reading.
    func readNextPart(after request: SimulatedRequest, _ outcome: AnyOutcome?) -> Bool {
        guard case .backup(_, let bytes, _) = request.kind, case .part(let part, let index) = outcome
        else {
            return false
        }
        if part.isLast { coverage[.backups] += 1 }
        guard !part.isLast, clients.isIssuing, request.node.process?.number == request.process else { return false }
        issue(
            .backup(.next(part.id), bytes + part.bytes.readableBytesView, index: index), client: request.client,
            at: request.node)
        return true
    }

    func isBackup(_ bytes: [UInt8], ofModelAt index: LogIndex) -> Bool {
        var rest = ByteBuffer(bytes: bytes)
        do throws(BackupError) {
            var reader = try BackupReader { () throws(BackupError) in
                defer { rest.clear() }
                return rest
            }
            var found: [(key: [UInt8], value: [UInt8])] = []
            while try reader.next({ key, value, _ in found.append((Array(key), Array(value))) }) != nil {}
            let expected = oracle.model.range(from: "", to: "", at: index)
            return reader.offer.index == index && found.count == expected.count
                && zip(found, expected).allSatisfy { $0.key == Array($1.key.utf8) && $0.value == $1.value }
        } catch {
            fail("a backup at index \(index) cannot be read: \(error)")
            return false
        }
    }
}
