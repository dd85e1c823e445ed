import Glibc
import NIOCore
import NIOPosix
import VikClient
import VikDB

/// One node's response to `GET /cluster/backup`. Calls block, because ``BackupReader`` pulls its input synchronously.
final class BackupDownload {
    /// How long a node may be silent: before its response begins, and later.
    typealias Silence = (atFirst: Duration, later: Duration)

    enum Failure: Error {
        /// Any node may succeed, and this one later.
        case temporary(CommandFailure)
        /// Another node may succeed.
        case rejected(CommandFailure)
        /// No node would.
        case final(CommandFailure)

        var cause: CommandFailure {
            switch self {
            case .temporary(let cause), .rejected(let cause), .final(let cause): cause
            }
        }
    }

    /// For a node that is not the last to try. One that is waiting for a majority responds sooner.
    static let shortSilence: Silence = (.seconds(6), .seconds(20))
    private static let maxConnectTime: Duration = .seconds(5)

    private let node: NodeConnection
    private let limit: WaitLimit
    private var pace: Pace

    /// - Parameter consistency: nil for the node's default.
    init(from target: APITarget, _ db: VikClient, _ silence: Silence, _ consistency: ReadConsistency?, rate: Int?)
        throws(Failure)
    {
        let firstLimit = WaitLimit(silence: silence.atFirst)
        let connectLimit = WaitLimit(silence: min(silence.atFirst, Self.maxConnectTime))
        let node: NodeConnection
        let refusal: (status: UInt, body: ByteBuffer)?
        do {
            node = try blockingWait { try await db.connect(to: target, connectLimit) }
        } catch {
            throw .temporary(CommandFailure("\(error)", status: 2))
        }
        do {
            let request = APIRequest(
                .get, "/cluster/backup" + (consistency.map { "?consistency=\($0.rawValue)" } ?? ""))
            refusal = try blockingWait {
                let status = UInt(try await node.send(request, firstLimit).status)
                return status == 200 ? nil : (status, try await node.body(firstLimit))
            }
        } catch {
            throw .temporary(CommandFailure("\(error)"))
        }
        if let (status, body) = refusal {
            let reason = body.decoded(as: APIResponse.Refusal.self)?.error ?? String(buffer: body)
            let failure = CommandFailure("\(target) rejected the request: \(reason)", status: 2)
            if status == 429 || 502...504 ~= status { throw .temporary(failure) }
            // A token has the same rights at every node, whereas the next one may accept this machine's address.
            throw reason.hasPrefix("token \"") ? .final(failure) : .rejected(failure)
        }
        (self.node, limit, pace) = (node, WaitLimit(silence: silence.later), Pace(bytesPerSecond: rate))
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

/// Runs a client's request from a thread that may block.
func blockingWait<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) throws -> Value {
    try ClusterFlags.eventLoops.next().makeFutureWithTask(body).wait()
}

/// Limits the average rate of a transfer, measured from its start.
private struct Pace {
    private let bytesPerSecond: Int?
    private let start = MonotonicClock.nanoseconds
    private var bytes = 0

    init(bytesPerSecond: Int?) {
        self.bytesPerSecond = bytesPerSecond
    }

    mutating func wait(after count: Int) {
        guard let bytesPerSecond else { return }
        bytes += count
        let due = UInt64(Double(bytes) / Double(bytesPerSecond) * 1e9)
        let passed = MonotonicClock.nanoseconds - start
        guard due > passed else { return }
        var pause = timespec(tv_sec: Int((due - passed) / 1_000_000_000), tv_nsec: Int((due - passed) % 1_000_000_000))
        nanosleep(&pause, nil)
    }
}
