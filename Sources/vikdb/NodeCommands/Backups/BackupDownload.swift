import Glibc
import NIOCore
import VikClient
import VikClientCommands
import VikPlatform
import VikService

/// One node's response to `GET /cluster/backup`. Calls block, because ``BackupReader`` pulls its input synchronously.
final class BackupDownload {
    /// How long a node may be silent: before its response begins, and later.
    typealias Silence = (atFirst: Duration, later: Duration)

    enum Failure: Error {
        /// Any node may succeed, and this one later.
        case temporary(CommandFailure)
        /// Another node may succeed.
        case rejected(CommandFailure)
        /// The backup cannot be written, whichever node provides it.
        case final(CommandFailure)

        var cause: CommandFailure {
            switch self {
            case .temporary(let cause), .rejected(let cause), .final(let cause): cause
            }
        }
    }

    /// The limits for a node while there are others to try. A node that is waiting for a majority reports that in less
    /// than the first of them.
    static let shortSilence: Silence = (.seconds(6), .seconds(20))
    private static let maxConnectTime: Duration = .seconds(5)

    private let node: NodeConnection
    private let limit: WaitLimit
    private var pace: Pace

    /// - Parameter consistency: nil for the node's default.
    init(from target: APITarget, _ db: VikClient, _ silence: Silence, _ consistency: ReadConsistency?, rate: Int?)
        throws(Failure)
    {
        let connectLimit = WaitLimit(silence: min(silence.atFirst, Self.maxConnectTime))
        let responseLimit = WaitLimit(silence: silence.atFirst)
        let query = if let consistency { "?consistency=\(consistency.rawValue)" } else { "" }
        do throws(StreamFailure) {
            node = try blockingWait { () throws(StreamFailure) in
                try await db.openStream(
                    "/cluster/backup" + query, at: target, connectLimit: connectLimit, responseLimit: responseLimit)
            }
        } catch {
            // No rejection is final. The code `forbidden` may be about this machine's address, which the next node may
            // accept.
            let cause = CommandFailure(error, at: target)
            throw error.isTemporary ? .temporary(cause) : .rejected(cause)
        }
        limit = WaitLimit(silence: silence.later)
        pace = Pace(bytesPerSecond: rate)
    }

    /// The next bytes; empty at the end.
    func next() throws(CommandFailure) -> ByteBuffer {
        do {
            let piece = try blockingWait { [node, limit] in try await node.nextPiece(limit) } ?? ByteBuffer()
            pace.wait(after: piece.readableBytes)
            return piece
        } catch {
            throw CommandFailure("\(error)")
        }
    }
}

extension CommandFailure {
    /// Exit status 2 means that the node has not begun a backup. After silence, it may have.
    fileprivate init(_ failure: StreamFailure, at target: APITarget) {
        switch failure {
        case .notConnected(let error): self.init("\(error)", status: 2)
        case .noResponse(let error): self.init("\(error)")
        case .rejected(let response) where response.demandsHTTPS:
            self.init("\(target): \(VikError(response, toWrite: false).messageWithFlags)", status: 2)
        case .rejected(let response):
            let reason = response.rejection?.error ?? String(buffer: response.body)
            self.init("\(target) rejected the request: \(reason)", status: 2)
        }
    }
}

/// Limits the average rate of a transfer, measured from its start.
private struct Pace {
    private let bytesPerSecond: Int?
    private let start = MonotonicClock.now
    private var bytes = 0

    init(bytesPerSecond: Int?) {
        self.bytesPerSecond = bytesPerSecond
    }

    /// Counts `count` more bytes, and sleeps until the average is within the rate again.
    mutating func wait(after count: Int) {
        guard let bytesPerSecond else { return }
        bytes += count
        let secondsAtRate = Double(bytes) / Double(bytesPerSecond)
        let due = TimeAmount.nanoseconds(Int64(secondsAtRate * 1e9))
        let passed = MonotonicClock.now - start
        if due > passed { sleepThread(for: due - passed) }
    }
}
