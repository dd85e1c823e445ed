/// Capacity shared by holders from all addresses: connections, or bytes of memory.
///
/// Nothing is rejected while capacity remains, so all clients may come from one address. Once the quota is full,
/// holders are evicted from the address with the largest share, oldest first, so no address can lock out the others.
public struct Quota<Holder: Hashable> {
    @usableFromInline struct Holding {
        @usableFromInline let source: SourceAddress
        @usableFromInline var amount: Int
        /// A sequence number; newer holders have higher values.
        @usableFromInline var age: UInt64
        @usableFromInline var older: Holder?
        @usableFromInline var newer: Holder?

        @inlinable init(source: SourceAddress, amount: Int, age: UInt64) {
            self.source = source
            self.amount = amount
            self.age = age
        }
    }

    /// The combined holdings of one address. Its holders form a doubly linked list by age, so any of them can be
    /// removed.
    @usableFromInline struct Share {
        @usableFromInline var amount: Int
        @usableFromInline var oldest: Holder
        /// The oldest holder's `age`.
        @usableFromInline var age: UInt64
        @usableFromInline var newest: Holder

        @inlinable init(of holder: Holder, amount: Int, age: UInt64) {
            self.amount = amount
            self.age = age
            oldest = holder
            newest = holder
        }
    }

    public let limit: Int
    @usableFromInline package internal(set) var total = 0
    @usableFromInline var shares: [SourceAddress: Share] = [:]
    @usableFromInline var holdings: [Holder: Holding] = [:]
    @usableFromInline var lastAge: UInt64 = 0

    package init(limit: Int) {
        self.limit = limit
    }

    // MARK: Places: a newcomer always gets one

    /// The holder to evict to admit another from `source`, possibly from the same address. Nil if there is room.
    @inlinable public func displaced(by source: SourceAddress) -> Holder? {
        guard total >= limit else { return nil }
        return largestShare { address, share in share.amount + (address == source ? 1 : 0) }?.oldest
    }

    /// Gives `holder` a place.
    ///
    /// - Returns: the evicted holder, if the quota was full.
    @inlinable public mutating func admit(_ holder: Holder, of source: SourceAddress) -> Holder? {
        let displaced = displaced(by: source)
        if let displaced { remove(displaced) }
        add(1, for: holder, of: source)
        return displaced
    }

    // MARK: Amounts: the largest share gets no more

    /// Adds `amount` to `holder` if there is room, or if shrinking other shares to the new share of `source` would free
    /// enough.
    ///
    /// - Returns: the evicted holders, or nil if the request is rejected.
    @inlinable public mutating func take(_ amount: Int, for holder: Holder, of source: SourceAddress) -> [Holder]? {
        var displaced: [Holder] = []
        if total + amount > limit {
            let wanted = (shares[source]?.amount ?? 0) + amount
            let available = shares.values.reduce(0) { $0 + max(0, $1.amount - wanted) }
            guard total + amount - available <= limit else { return nil }
            repeat {
                let oldest = largestShare { $1.amount }!.oldest
                remove(oldest)
                displaced.append(oldest)
            } while total + amount > limit
        }
        add(amount, for: holder, of: source)
        return displaced
    }

    /// Releases part of `holder`'s amount. Does nothing if it has been evicted.
    @inlinable public mutating func release(_ amount: Int, of holder: Holder) {
        guard let holding = holdings[holder] else { return }
        precondition(amount <= holding.amount, "more is released than was taken")
        if amount < holding.amount { change(holder, of: holding.source, by: -amount) } else { remove(holder) }
    }

    // MARK: Both

    /// - Returns: whether it held anything; false if it has been evicted.
    @discardableResult
    @inlinable public mutating func remove(_ holder: Holder) -> Bool {
        unlink(holder) != nil
    }

    /// Makes `holder` the newest one of its address.
    @inlinable public mutating func renew(_ holder: Holder) {
        if let holding = unlink(holder) { link(holder, of: holding.source, amount: holding.amount) }
    }

    @inlinable mutating func add(_ amount: Int, for holder: Holder, of source: SourceAddress) {
        if holdings[holder] == nil { link(holder, of: source, amount: 0) }
        // A connection may have changed its token since it began to hold something.
        change(holder, of: holdings[holder]!.source, by: amount)
    }

    @inlinable mutating func change(_ holder: Holder, of source: SourceAddress, by amount: Int) {
        total += amount
        holdings[holder]!.amount += amount
        shares[source]!.amount += amount
    }

    /// Ties go to the share with the oldest holder. Scans every address, but runs only when the quota is full.
    @inlinable func largestShare(_ amount: (SourceAddress, Share) -> Int) -> Share? {
        var largest: (amount: Int, share: Share)?
        for (source, share) in shares {
            let amount = amount(source, share)
            if let largest, (largest.amount, share.age) > (amount, largest.share.age) { continue }
            largest = (amount, share)
        }
        return largest?.share
    }

    // MARK: The list of an address's holders

    @inlinable mutating func link(_ holder: Holder, of source: SourceAddress, amount: Int) {
        total += amount
        lastAge += 1
        var holding = Holding(source: source, amount: amount, age: lastAge)
        if let share = shares[source] {
            holding.older = share.newest
            holdings[share.newest]!.newer = holder
            shares[source]!.newest = holder
            shares[source]!.amount += amount
        } else {
            shares[source] = Share(of: holder, amount: amount, age: lastAge)
        }
        holdings[holder] = holding
    }

    @inlinable mutating func unlink(_ holder: Holder) -> Holding? {
        guard let holding = holdings.removeValue(forKey: holder) else { return nil }
        total -= holding.amount
        if let older = holding.older { holdings[older]!.newer = holding.newer }
        if let newer = holding.newer { holdings[newer]!.older = holding.older }
        var share = shares[holding.source]!
        share.amount -= holding.amount
        if holding.older == nil, let newer = holding.newer {
            share.oldest = newer
            share.age = holdings[newer]!.age
        }
        if let older = holding.older, holding.newer == nil { share.newest = older }
        shares[holding.source] = holding.older == nil && holding.newer == nil ? nil : share
        return holding
    }
}
