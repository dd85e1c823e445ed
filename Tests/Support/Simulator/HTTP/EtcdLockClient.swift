import VikTestSupport
import VikWire

/// Competes with others for one lock through `/v3/lock`, and checks each grant against the committed log. It gives up
/// early, repeats requests and abandons its lease at random. Bound to its workload.
final class EtcdLockClient {
    private static let name = "etcd-lock"
    private static let holderKey = ".vikdb/waiters/9:etcd-lock/holder"
    /// The lease has expired, the node is overloaded, or there is no leader.
    private static let expectedErrorCodes: Set<UInt64?> = [5, 8, 12, 14]

    private unowned let workload: HTTPWorkload

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    private var simulation: Simulation { workload.simulation }

    func next() {
        workload.after(0...600_000) { [self] in
            post("lease/grant", #"{"TTL":3}"#) { [self] response in
                guard let lease = response?.string("ID").flatMap({ Int64($0) }) else { return next() }
                lock(with: lease)
            }
        }
    }

    /// - Parameter done: gets nil unless the request has succeeded.
    private func post(
        _ route: String, _ body: String, timeout: UInt64 = 4_000_000, _ done: @escaping (SimulatedResponse?) -> Void
    ) {
        var call = HTTPCall("POST", "/v3/" + route, body)
        call.timeout = timeout
        workload.call(call, at: workload.anyNode(), redirects: 0) { [self] response in
            guard let response, response.status != 200 else { return done(response) }
            if !Self.expectedErrorCodes.contains(response.number("code")) { workload.fail(call, response) }
            done(nil)
        }
    }

    private func lock(with lease: Int64) {
        let floor = workload.acknowledged
        let body = #"{"name":"\#(Self.name.base64)","lease":\#(lease)}"#
        post("lock/lock", body, timeout: workload.pick(2_000, 200_000, 3_000_000)) { [self] response in
            guard let revision = response?.string("revision").flatMap({ LogIndex($0) }) else {
                return workload.chance(50) ? workload.after(0...100_000) { [self] in lock(with: lease) } : next()
            }
            let ownershipKey = "\(Self.name)/\(String(lease, radix: 16))"
            if revision <= floor || response?.string("key") != ownershipKey.base64 {
                simulation.fail("the lock is granted to \(ownershipKey) with \(response?.body ?? "")")
            }
            checkGrant(to: ownershipKey, at: revision)
            workload.after(0...200_000) { [self] in
                switch workload.draw(0...9) {
                case 0: next()
                case 1, 2: lock(with: lease)
                default: post("lock/unlock", #"{"key":"\#(ownershipKey.base64)"}"#) { [self] _ in next() }
                }
            }
        }
    }

    /// The entry must give the client the lock and its ownership key, and take the lock from nobody else.
    private func checkGrant(to ownershipKey: String, at revision: LogIndex) {
        func holder(at index: LogIndex) -> String? {
            workload.model.get(Self.holderKey, at: index).map { String(decoding: $0.bytes, as: UTF8.self) }
        }
        let before = holder(at: revision - 1)
        if before != nil, before != ownershipKey {
            simulation.fail("entry \(revision) takes the lock from \(before ?? "") for \(ownershipKey)")
        }
        if holder(at: revision) != ownershipKey || workload.model.get(ownershipKey, at: revision) == nil {
            simulation.fail("entry \(revision) does not give the lock to \(ownershipKey)")
        }
        simulation.coverage[.etcdLocks] += 1
    }
}
