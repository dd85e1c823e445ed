/// The values that each key may hold, given the cluster's responses. Confined to the clients' event loop.
///
/// Each key belongs to one client, which has one operation in progress. So a key's last acknowledged write is never in
/// doubt, and does not change while the key is read. An attempt with an unknown outcome may take effect at any time,
/// even after its retry and later puts were acknowledged, so its value stays valid for good.
package final class Ledger {
    private let workload: Workload
    /// The number of each key's last acknowledged write, or 0 if there is none.
    private var acknowledged: [UInt64]
    private var unknown: [Int: Set<UInt64>] = [:]
    private var lastNumber: UInt64 = 0
    private(set) var acknowledgedKeys: Int = 0
    /// Whether no get has followed a key's last acknowledged write.
    private var unread: [Bool]
    private(set) var unreadKeys: Int = 0
    /// Acknowledged puts that were overwritten before any get. Their loss would go unnoticed.
    package private(set) var uncheckedPuts: Int = 0

    package init(keys: Int, _ workload: Workload) {
        self.workload = workload
        acknowledged = Array(repeating: 0, count: keys)
        unread = Array(repeating: false, count: keys)
    }

    var keys: Range<Int> { acknowledged.indices }

    /// The next write, with a unique number.
    package func write(to key: Int) -> WorkloadPut {
        lastNumber += 1
        return WorkloadPut(key: key, number: lastNumber)
    }

    /// Records the outcome of one attempt.
    package func record(_ outcome: Outcome, of write: WorkloadPut) {
        switch outcome {
        case .acknowledged:
            if acknowledged[write.key] == 0 { acknowledgedKeys += 1 }
            acknowledged[write.key] = write.number
            if unread[write.key] { uncheckedPuts += 1 } else { unreadKeys += 1 }
            unread[write.key] = true
        case .failed(let failure):
            if failure.kind == .unknown { unknown[write.key, default: []].insert(write.number) }
        case .value: preconditionFailure("a put returned a value")
        }
    }

    func isAcknowledged(_ key: Int) -> Bool {
        acknowledged[key] != 0
    }

    func isUnread(_ key: Int) -> Bool { unread[key] }

    /// Records a get, and returns its ``fault(in:of:)``.
    func check(_ value: [UInt8]?, of key: Int) -> String? {
        if unread[key] { unreadKeys -= 1 }
        unread[key] = false
        return fault(in: value, of: key)
    }

    /// What is wrong with the value that a get of an acknowledged key returned; nil if it is valid.
    package func fault(in value: [UInt8]?, of key: Int) -> String? {
        guard let value else { return "\(workload.name(key)) is missing" }
        guard let number = workload.number(of: value) else { return "\(workload.name(key)) has a foreign value" }
        if acknowledged[key] == number || unknown[key]?.contains(number) == true { return nil }
        return "\(workload.name(key)) has the value of put \(number), but put \(acknowledged[key]) was acknowledged"
    }
}

/// The gets that returned a value which the ``Ledger`` rules out.
package struct WrongValues: Sendable {
    package private(set) var count: Int = 0
    private(set) var first: String?

    mutating func add(_ fault: String) {
        add(WrongValues(count: 1, first: fault))
    }

    mutating func add(_ others: WrongValues) {
        count += others.count
        first = first ?? others.first
    }
}
