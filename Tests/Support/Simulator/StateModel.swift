import NIOCore
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The expected contents of the store at every index, derived only from the committed commands. A plain value.
struct StateModel {
    private struct Version {
        let index: LogIndex
        let value: StoredValue?
    }

    private var versions: [String: [Version]] = [:]
    /// Keys ever written, sorted.
    private var keys: [String] = []
    /// The newest state, as transactions see it.
    private(set) var newest = ClusterModel()
    /// The idempotency keys of executed transactions that specified a `since` index.
    private var keysOfRuns: Set<[UInt8]> = []
    /// The outcome of each transaction and each lease command.
    private(set) var decisions: [LogIndex: Decision] = [:]
    private(set) var changes: [LogIndex: [Change]] = [:]
    private(set) var leaseOutcomes: [LogIndex: LeaseOutcome] = [:]
    /// The keys that ended through entries other than transactions.
    private(set) var ends: [LogIndex: [(key: [UInt8], cause: Change.Cause)]] = [:]
    /// The cluster's clock as of each entry.
    private var times: [(index: LogIndex, time: ClusterTime)] = []

    private var accessHistory: [(index: LogIndex, state: TokenModel)] = [(0, TokenModel())]

    private(set) var labels = TimeModel()

    init() {}

    /// A cluster that starts with existing data.
    init(_ model: ClusterModel, at index: LogIndex) {
        times = [(index, model.time)]
        newest = model
        adopt(model.values.keys, at: index)
    }

    mutating func apply(_ command: ByteBuffer, at index: LogIndex) throws(Violation) {
        var writes: [(key: String, value: [UInt8]?)] = []
        do throws(WireError) {
            try Command.forEachOperation(in: command) { _, key, value in
                writes.append((String(decoding: key, as: UTF8.self), value.map { Array($0) }))
            }
        } catch {
            throw Violation("committed command \(index) does not decode: \(error)")
        }
        for (key, value) in writes { write(key, value.map { StoredValue(bytes: $0, version: index) }, at: index) }
    }

    mutating func decide(_ payload: ByteBuffer, at index: LogIndex, _ configuration: Configuration?) throws(Violation) {
        newest.configuration = configuration
        let level = configuration?.level ?? .first
        let transaction: Transaction
        do throws(WireError) {
            transaction = try Transaction(from: payload)
        } catch {
            throw Violation("committed transaction \(index) does not decode: \(error)")
        }
        let decision = newest.apply(transaction, at: index)
        decisions[index] = decision
        let isRecorded = level >= .counters || transaction.isBlind
        changes[index] = newest.changes.map { isRecorded ? $0 : Change(key: $0.key, value: $0.value) }
        let named = (transaction.then + transaction.otherwise).map(\.key)
        adopt(named + decision.deletions.flatMap(\.keys), at: index)
        guard let key = transaction.idempotencyKey, key.since != 0, decision.firstRun == 0,
            !decision.outcome.rejectsKey
        else { return }
        guard keysOfRuns.insert(key.bytes).inserted else {
            throw Violation("the transaction with the idempotency key \(key.bytes) runs twice, now as entry \(index)")
        }
    }

    mutating func advance(_ payload: ByteBuffer, in term: Term, at index: LogIndex) throws(Violation) {
        guard let clock = try? ClockEntry(from: payload) else {
            throw Violation("committed clock entry \(index) does not decode")
        }
        let ended = newest.apply(clock, in: term)
        ends[index] = ended.expired.map { ($0, .expired) } + ended.leased.map { ($0, .lease) }
        adopt(ended.expired + ended.leased, at: index)
        times.append((index, newest.time))
    }

    mutating func carryOut(_ payload: ByteBuffer, at index: LogIndex, _ configuration: Configuration?) throws(Violation)
    {
        newest.configuration = configuration
        guard let (result, outcome, ended) = try? newest.apply(lease: payload, at: index) else {
            throw Violation("committed lease command \(index) does not decode")
        }
        if case .decided(let decision, _) = result { decisions[index] = decision }
        leaseOutcomes[index] = outcome
        ends[index] = ended.map { ($0, .lease) }
        adopt(ended, at: index)
    }

    mutating func changeTokens(_ payload: ByteBuffer, at index: LogIndex) throws(Violation) {
        guard let command = try? TokenCommand(from: payload) else {
            throw Violation("committed token command \(index) does not decode")
        }
        _ = newest.apply(command, at: index)
        accessHistory.append((index, newest.access))
    }

    mutating func noteHistory(_ payload: ByteBuffer, at index: LogIndex) throws(Violation) {
        guard let command = try? HistoryCommand(from: payload) else {
            throw Violation("committed history command \(index) does not decode")
        }
        labels.note(command, at: index)
    }

    /// Every state of the tokens from `index` on.
    func access(since index: LogIndex) -> [TokenModel] {
        accessHistory[(accessHistory.lastIndex { $0.index <= index } ?? 0)...].map(\.state)
    }

    /// Records the versions that these keys have in ``newest``.
    private mutating func adopt(_ keys: some Sequence<[UInt8]>, at index: LogIndex) {
        for key in keys {
            let name = String(decoding: key, as: UTF8.self)
            let value = newest.values[key]
            if versions[name]?.last?.value != value { write(name, value, at: index) }
        }
    }

    private mutating func write(_ key: String, _ value: StoredValue?, at index: LogIndex) {
        if versions[key] == nil { keys.insert(key, at: position(of: key)) }
        versions[key, default: []].append(Version(index: index, value: value))
        newest.values[Array(key.utf8)] = value
    }

    private func position(of key: String) -> Int {
        var low = 0
        var high = keys.count
        while low < high {
            let middle = (low + high) / 2
            if keys[middle].utf8.lexicographicallyPrecedes(key.utf8) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    func get(_ key: String, at index: LogIndex) -> StoredValue? {
        let time = times.last { $0.index <= index }?.time ?? 0
        return versions[key]?.last { $0.index <= index }?.value?.relative(to: time)
    }

    /// The existing keys in `[start, end)`; an empty `end` means no upper bound.
    func range(from start: String, to end: String, at index: LogIndex) -> [(key: String, value: [UInt8])] {
        keys[position(of: start)..<(end.isEmpty ? keys.count : max(position(of: start), position(of: end)))]
            .compactMap { key in get(key, at: index).map { (key, $0.bytes) } }
    }

    var allKeys: [String] { keys }
}

/// A violation of one of the database's guarantees.
package struct Violation: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) {
        self.description = description
    }
}
