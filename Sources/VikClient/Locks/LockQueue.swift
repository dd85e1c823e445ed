#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// One waiter's place in the queue for a lock, as specified in docs/lock-protocol.md.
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
    /// The value that the lock's key gets.
    private let value: VikBytes
    private let lease: VikClient.Lease
    private let prefix: VikBytes
    private let noteHolder: @Sendable (VikClient.Entry) -> Void
    /// The lock also works without a queue.
    private(set) var isUsable = true

    init(
        _ client: VikClient, lock: VikBytes, value: VikBytes, lease: VikClient.Lease,
        noteHolder: @escaping @Sendable (VikClient.Entry) -> Void
    ) {
        self.client = client
        self.noteHolder = noteHolder
        self.lock = lock
        self.value = value
        self.lease = lease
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
        } catch let error as VikError where error.rulesOutQueue {
            isUsable = false
        } catch var error as VikError {
            // To the caller, an unknown outcome means that it may hold the lock.
            error.outcome = .notApplied
            throw error
        }
        return hasJoined
    }

    /// Stores the lock's key unless it exists, and then leaves the queue.
    ///
    /// - Parameter isFirst: whether no waiter was ahead a moment ago.
    /// - Returns: the version and lease that the key has afterwards; nil if they are not known.
    mutating func takeLock(isFirst: Bool) async throws -> VikClient.Entry? {
        func entry(_ version: UInt64?, _ lease: VikClient.Lease?) -> VikClient.Entry? {
            version.map { VikClient.Entry(key: lock, value: "", version: $0, lease: lease) }
        }
        do {
            guard hasJoined, isUsable else {
                return entry(try await client.put(lock, value, expires: .with(lease), if: .absent), lease)
            }
            let result = try await client.transaction(if: [.absent(lock)]) {
                $0.put(lock, value, expires: .with(lease))
                // Nodes remember a deleted range as empty, so later scans need not step over all past tickets.
                if isFirst { $0.delete(from: prefix, to: ticket) }
                $0.delete(ticket)
            } else: {
                $0.get(lock)
            }
            if case .found(let holder) = result.results.first { return holder }
            return result.succeeded ? entry(result.version, lease) : nil
        } catch let error as VikError where error.code == .preconditionFailed {
            guard error.currentVersion != nil else { throw VikError.unexpectedResponse() }
            return entry(error.currentVersion, error.currentLease.map(VikClient.Lease.init))
        } catch let error as VikError where hasJoined && isUsable && error.rulesOutQueue {
            isUsable = false
            return nil
        }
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
        } catch let error as VikError where error.rulesOutQueue {
            isUsable = false
            return nil
        }
    }

    /// Returns when the nearest waiter has left, at the deadline, or on cancellation.
    func wait(behind ahead: Ahead, until deadline: Instant?) async throws {
        await withTaskGroup { [self] group in
            group.addTask { try? await KeyMonitor(client).waitForChange(of: ahead.nearest, until: deadline) }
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

    private var ticketsAhead: VikClient.Scan { client.scan(from: prefix, to: ticket).keysOnly().latestPages() }

    private func first(_ count: Int, of scan: VikClient.Scan) async throws -> [VikClient.Entry] {
        for try await page in scan.pageSize(count).pages where !page.isEmpty { return page }
        return []
    }

    /// Deletes the first tickets while the lock stays free. Otherwise a dead waiter would hold up the others until its
    /// lease expires. A waiter that is only slow still competes, because it finds no ticket ahead.
    private func evictStalledWaiters() async throws {
        var count = 1
        while true {
            if let holder = try await client.get(lock) { return noteHolder(holder) }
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

extension VikError {
    /// Whether a request for the queue was rejected for good: the ticket is too long, or a proxy allows only the lock.
    fileprivate var rulesOutQueue: Bool {
        code == .unexpectedResponse || !isTemporary && code != .leaseNotFound
    }
}
