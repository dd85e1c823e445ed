import NIOCore
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// A pending request, as its client sees it.
struct SimulatedRequest {
    enum Kind {
        /// The writes of one command; a nil value deletes.
        case write(command: ByteBuffer, items: [(key: String, value: String?)])
        /// A transaction with optional reads.
        case transaction(Transaction, TransactionReads?)
        case lease(LeaseCommand)
        case get(key: String, ReadConsistency)
        case range(start: String, end: String, limit: Int, ReadConsistency)
        /// A page of a range whose pages all show the state at `index`; nil for the first one.
        case page(start: String, end: String, limit: Int, Pin, index: LogIndex?)
        /// The next part of a backup, with the bytes received so far.
        case backup(BackupStep, [UInt8], index: LogIndex?)
        /// The changes made by the entries after an index.
        case changes(after: LogIndex, ReadConsistency)
    }

    let client: Int
    let kind: Kind
    let call: UInt64
    /// The highest index that any client had seen at the time of the call.
    let floor: LogIndex
    let node: SimulatedNode
    let process: Int

    var isLinearizable: Bool {
        switch kind {
        case .write, .transaction, .lease: true
        case .get(_, let consistency), .range(_, _, _, let consistency), .changes(_, let consistency):
            consistency == .linearizable
        case .page(_, _, _, let pin, _): pin == .new
        case .backup(let step, _, _): step == .begin(.linearizable)
        }
    }
}

/// The clients' state and pending requests. A plain value.
struct ClientState {
    let sinks: [SimulatedSink]
    /// The requests whose clients have given up, as the nodes see them and as a set.
    let abandoned = AbandonedRequests()
    var givenUp: Set<UInt64> = []
    /// What a client that is not part of the mixed load does with the outcome of its request.
    var continuations: [UInt64: (AnyOutcome?) -> Void] = [:]
    /// Where and in which order the writes arrived whose order must be kept.
    var arrivals: [UInt64: (process: Int, position: Int)] = [:]
    var pending: [UInt64: SimulatedRequest] = [:]
    /// The process that holds each request still awaiting a response.
    var unanswered: [UInt64: Int] = [:]
    var outcomes: [UInt64: AnyOutcome] = [:]
    /// Writes that the node reported as not applied.
    var rejected: Set<UInt64> = []
    var isIssuing = false
    /// Leases granted to clients; some may have ended.
    var leases: [LeaseID] = []
    /// Transactions that have an idempotency key and are not known to have been rejected.
    var repeatable: [Transaction] = []
    /// Requests that retry one of those transactions.
    var repetitions: Set<UInt64> = []
    /// Where writes go first.
    var leaderHint = 0
    private var nextRequestID: UInt64 = 1
    let keys: [String]

    init(_ profile: SimulationProfile) {
        sinks = (0..<3).map { [abandoned] _ in SimulatedSink(abandoned: abandoned) }
        keys = (0..<profile.keyCount).map { "k\($0)" }
    }

    mutating func makeRequestID() -> UInt64 {
        defer { nextRequestID += 1 }
        return nextRequestID
    }
}

/// Values name the request that wrote them, so that each is unique; padding fills tables.
enum SimulatedValue {
    static func bytes(_ value: String, padding: Int) -> [UInt8] {
        Array(value.utf8) + Array(repeating: UInt8(ascii: "."), count: padding)
    }

    static func name(_ bytes: [UInt8]) -> String {
        String(decoding: bytes.prefix { $0 != UInt8(ascii: ".") }, as: UTF8.self)
    }
}
