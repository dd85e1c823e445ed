import VikService
import VikWire

/// Collects the leases that a request may see. Other tokens' leases are filtered out of each read, so it reads on until
/// it has one more than its limit. That way ``next`` never reveals the id of another token's lease.
struct LeaseListing {
    /// The most leases that one read visits.
    private static let maxPerRead = 10_000

    private(set) var leases: [LeaseState] = []
    /// The first lease beyond the limit.
    private(set) var next: LeaseID?
    /// The applied index of the last read.
    private(set) var index: LogIndex = 0
    private let limit: Int

    static func read(
        from first: LeaseID, limit: Int, _ options: ReadOptions, then: @escaping RequestStep.Continuation<LeaseListing>
    ) -> RequestStep {
        LeaseListing(limit: limit).read(from: first, count: limit + 1, options, then: then)
    }

    private func read(
        from first: LeaseID, count: Int, _ options: ReadOptions, then: @escaping RequestStep.Continuation<LeaseListing>
    ) -> RequestStep {
        .read(.leases(from: first, limit: min(count, Self.maxPerRead)), options) { read, context throws(HTTPFailure) in
            var listing = self
            let missing = limit - leases.count
            listing.leases += read.value.leases.prefix(missing)
            listing.next = read.value.leases.dropFirst(missing).first?.id
            listing.index = read.index
            guard listing.next == nil, let rest = read.value.next else { return try then(listing, context) }
            return listing.read(from: rest, count: Self.maxPerRead, .stale, then: then)
        }
    }
}
