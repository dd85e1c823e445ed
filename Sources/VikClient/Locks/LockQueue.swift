#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One waiter's place in the queue for a lock.
///
/// A waiter stores a ticket, which is a key attached to its lease, and watches only the ticket before its own. So a
/// release wakes one client, however many wait. Tickets are ordered by lease id, which grows with time. They are not
/// stored next to the lock's key, where programs that watch or list locks would mistake them for holders.
struct LockQueue: Sendable {
    /// How long the lock may stay free before the first waiter is presumed dead or frozen.
    private static let stallTime = Duration.milliseconds(500)
    /// A waiter checks for that every second if it is next, and less often the further back it is, up to this many.
    private static let maxLookAhead = 5
    private static let maxEvictions = 64

    /// The waiters before this one.
    struct Ahead {
        let nearest: VikClient.Entry
        /// At most ``maxLookAhead``.
        let count: Int
    }

    private let ticket: VikBytes
    private var hasJoined = false
    private let client: VikClient
    private let lock: VikBytes
    private let lease: VikClient.Lease
    private let prefix: VikBytes
    /// False if the cluster rejects the tickets, for example because they are too long. The lock works without them.
    private var isUsable = true

    init(_ client: VikClient, lock: VikBytes, lease: VikClient.Lease) {
        (self.client, self.lock, self.lease) = (client, lock, lease)
        // The length keeps the queue of "a" apart from that of "a/1".
        prefix = VikBytes(Array(".vikdb/waiters/\(lock.data.count):".utf8) + lock.data + "/".utf8)
        let digits = String(lease.id)
        ticket = VikBytes(prefix.data + (String(repeating: "0", count: 20 - digits.count) + digits).utf8)
    }

    /// Stores the ticket unless that was done or cannot be done.
    ///
    /// - Returns: whether this call stored it.
    @discardableResult
    mutating func join() async throws -> Bool {
        guard isUsable, !hasJoined else { return false }
        do {
            try await client.put(ticket, LockAttempt.holder, expires: .with(lease))
            hasJoined = true
        } catch var error as VikError where error.isTemporary {
            // A ticket that was stored after all is stored again.
            error.outcome = .notApplied
            throw error
        } catch let error as VikError where error.code != .leaseNotFound {
            isUsable = false
        }
        return hasJoined
    }

    /// Removes the ticket, as part of the transaction that takes the lock.
    ///
    /// - Parameter isFirst: whether no waiter was ahead a moment ago.
    func leave(isFirst: Bool, in operations: inout VikClient.Operations) {
        guard hasJoined else { return }
        // Nodes remember a deleted range as empty, so later scans need not step over every ticket there ever was.
        if isFirst { operations.delete(from: prefix, to: ticket) }
        operations.delete(ticket)
    }

    /// Nil if this waiter is first.
    mutating func waitersAhead() async throws -> Ahead? {
        guard isUsable else { return nil }
        do {
            // Ascending, because only that direction skips deleted ranges.
            let tickets = try await first(Self.maxLookAhead, of: ticketsAhead)
            let nearest =
                tickets.count < Self.maxLookAhead
                ? tickets.last : try await first(1, of: ticketsAhead.descending()).first
            return nearest.map { Ahead(nearest: $0, count: tickets.count) }
        } catch let error as VikError where !error.isTemporary {
            isUsable = false
            return nil
        }
    }

    /// Returns when the nearest waiter has left, at the deadline, or on cancellation.
    mutating func wait(behind ahead: Ahead, until deadline: Instant?) async throws {
        // Others may have joined in between.
        guard try await !join(), isUsable else { return }
        await withTaskGroup { [self] group in
            group.addTask { _ = await KeyMonitor(client).change(of: ahead.nearest, until: deadline) }
            group.addTask {
                while !Task.isCancelled {
                    try? await Task.sleep(for: .seconds(ahead.count))
                    try? await evictStalledWaiters()
                }
            }
            await group.next()
            group.cancelAll()
        }
        try Task.checkCancellation()
    }

    private var ticketsAhead: VikClient.Scan { client.scan(from: prefix, to: ticket).keysOnly() }

    private func first(_ count: Int, of scan: VikClient.Scan) async throws -> [VikClient.Entry] {
        for try await page in scan.pageSize(count).pages where !page.isEmpty { return page }
        return []
    }

    /// Deletes the first tickets while the lock stays free. Otherwise a dead waiter would hold up the others until its
    /// lease expires. A waiter that is only slow still competes, because it finds no ticket ahead.
    private func evictStalledWaiters() async throws {
        var count = 1
        while try await client.get(lock) == nil {
            let tickets = try await first(count, of: ticketsAhead)
            guard let head = tickets.first else { return }
            try await Task.sleep(for: Self.stallTime)
            let result = try await client.transaction(if: [.absent(lock), .exists(head.key)]) {
                for ticket in tickets { $0.delete(ticket.key) }
            }
            guard result.succeeded else { return }
            // A machine may have died with many waiters.
            count = min(2 * count, Self.maxEvictions)
        }
    }
}
