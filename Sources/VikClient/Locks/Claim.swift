import NIOCore
import Synchronization
import VikText

/// One holder's claim, which a ``ClaimConfirmer`` keeps up to date. Thread-safe.
final class Claim<Subject: ClaimSubject>: Sendable, Hashable {
    let subject: Subject
    let ttl: Duration
    private let confirmation: Mutex<Instant>
    private let loss = Mutex<String?>(nil)
    private let wakeup: Wakeup

    init(_ subject: Subject, ttl: Duration, confirmedAt: Instant, _ dialer: Dialer) {
        self.subject = subject
        self.ttl = ttl
        confirmation = Mutex(confirmedAt)
        wakeup = Wakeup(on: dialer.group.next())
    }

    /// When the last successful request was *sent*. The cluster cannot have acted on it earlier.
    var confirmedAt: Instant {
        get { confirmation.withLock { $0 } }
        set { confirmation.withLock { $0 = newValue } }
    }

    func lose(because reason: String) {
        loss.withLock { $0 = $0 ?? reason }
        wakeup.signal()
    }

    /// - Returns: the reason; nil if the task was cancelled first.
    func waitForLoss() async -> String? {
        while loss.withLock({ $0 == nil }), await wakeup.wait(until: nil) {}
        return loss.withLock { $0 }
    }

    static func == (one: Claim, other: Claim) -> Bool { one === other }
    func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

enum ClaimVerdict {
    case confirmed
    case lost(reason: String)
    /// The response had no space for it.
    case omitted
}

/// Something of which one request can confirm many.
protocol ClaimSubject: Sendable {
    static var policy: ClaimPolicy { get }
    static func request(for subjects: [Self]) throws(VikError) -> APIRequest
    /// - Returns: one for each subject.
    static func verdicts(on subjects: [Self], in response: APIResponse, to request: APIRequest) throws(VikError)
        -> [ClaimVerdict]
}

extension VikClient.Lease: ClaimSubject {
    static var policy: ClaimPolicy { .renewals }

    static func request(for leases: [Self]) -> APIRequest { .renew(leases) }

    static func verdicts(on leases: [Self], in response: APIResponse, to request: APIRequest) throws(VikError)
        -> [ClaimVerdict]
    {
        let gone = Set(try response.decoded(RenewalResponse.self, answering: request).gone)
        return leases.map { gone.contains($0.id) ? .lost(reason: "its lease was ended") : .confirmed }
    }
}

/// The key of a lock that this client holds.
struct HeldKey: ClaimSubject {
    private struct Reads: Decodable {
        let results: [EntryBody]
    }

    static let policy: ClaimPolicy = .keyChecks
    static let lossReason: String = "another client changed its key"

    let key: VikBytes
    let fence: UInt64
    let lease: VikClient.Lease
    let allowsUpdates: Bool

    /// Whether the key in this state still stands for its holder.
    func isHeld(version: UInt64?, lease current: UInt64?) -> Bool {
        version == fence || (allowsUpdates && current == lease.id)
    }

    /// A single key needs no transaction, which a proxy may forbid.
    static func request(for keys: [HeldKey]) throws(VikError) -> APIRequest {
        guard keys.count > 1 else { return try .get(keys[0].key, .linearizable) }
        var request = APIRequest(.post, "/kv/txn") { json in
            json.objects("then", keys) { json, held in OperationBody(op: "get", key: held.key.data).write(to: &json) }
        }
        request.isWrite = false
        request.mayRepeat = true
        return request
    }

    static func verdicts(on keys: [HeldKey], in response: APIResponse, to request: APIRequest) throws(VikError)
        -> [ClaimVerdict]
    {
        let entries: [EntryBody]
        if keys.count > 1 {
            entries = try response.decoded(Reads.self, answering: request).results
        } else if response.rejection?.code == "key_not_found" {
            entries = [EntryBody()]
        } else {
            entries = [try response.decoded(EntryBody.self, answering: request)]
        }
        return zip(keys, entries).map { key, entry in
            if entry.omitted == true { return .omitted }
            return key.isHeld(version: entry.version, lease: entry.lease) ? .confirmed : .lost(reason: lossReason)
        }
    }
}
