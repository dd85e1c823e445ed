import NIOCore

/// Capacity shared by holders from all addresses: connections, or bytes of memory.
///
/// Nothing is rejected while capacity remains, so all clients may come from one address. Once the quota is full,
/// holders are evicted from the address with the largest share, oldest first, so no address can lock out the others.
package struct Quota<Holder: Hashable> {
    private struct Holding {
        let source: SourceAddress
        var amount: Int
        /// A sequence number; newer holders have higher values.
        var age: UInt64 = 0
        var older: Holder?
        var newer: Holder?
    }

    /// The combined holdings of one address. Its holders form a doubly linked list by age, so any of them can be
    /// removed.
    private struct Share {
        var amount: Int
        var oldest: Holder
        /// The oldest holder's `age`.
        var age: UInt64
        var newest: Holder
    }

    package let limit: Int
    package private(set) var total = 0
    private var shares: [SourceAddress: Share] = [:]
    private var holdings: [Holder: Holding] = [:]
    private var lastAge: UInt64 = 0

    package init(limit: Int) {
        self.limit = limit
    }

    // MARK: Places: a newcomer always gets one

    /// The holder to evict to admit another from `source`, possibly from the same address. Nil if there is room.
    package func displaced(by source: SourceAddress) -> Holder? {
        guard total >= limit else { return nil }
        return largestShare { address, share in share.amount + (address == source ? 1 : 0) }?.oldest
    }

    /// Gives `holder` a place.
    ///
    /// - Returns: the evicted holder, if the quota was full.
    package mutating func admit(_ holder: Holder, of source: SourceAddress) -> Holder? {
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
    package mutating func take(_ amount: Int, for holder: Holder, of source: SourceAddress) -> [Holder]? {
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
    package mutating func release(_ amount: Int, of holder: Holder) {
        guard let holding = holdings[holder] else { return }
        precondition(amount <= holding.amount, "more is released than was taken")
        if amount < holding.amount { change(holder, of: holding.source, by: -amount) } else { remove(holder) }
    }

    // MARK: Both

    /// - Returns: whether it held anything; false if it has been evicted.
    @discardableResult
    package mutating func remove(_ holder: Holder) -> Bool {
        unlink(holder) != nil
    }

    /// Makes `holder` the newest one of its address.
    package mutating func renew(_ holder: Holder) {
        if let holding = unlink(holder) { link(holder, of: holding.source, amount: holding.amount) }
    }

    private mutating func add(_ amount: Int, for holder: Holder, of source: SourceAddress) {
        if holdings[holder] == nil { link(holder, of: source, amount: 0) }
        // A connection may have changed its token since it began to hold something.
        change(holder, of: holdings[holder]!.source, by: amount)
    }

    private mutating func change(_ holder: Holder, of source: SourceAddress, by amount: Int) {
        total += amount
        holdings[holder]!.amount += amount
        shares[source]!.amount += amount
    }

    /// Ties go to the share with the oldest holder. Scans every address, but runs only when the quota is full.
    private func largestShare(_ amount: (SourceAddress, Share) -> Int) -> Share? {
        var largest: (amount: Int, share: Share)?
        for (source, share) in shares {
            let amount = amount(source, share)
            if let largest, (largest.amount, share.age) > (amount, largest.share.age) { continue }
            largest = (amount, share)
        }
        return largest?.share
    }

    // MARK: The list of an address's holders

    private mutating func link(_ holder: Holder, of source: SourceAddress, amount: Int) {
        total += amount
        lastAge += 1
        var holding = Holding(source: source, amount: amount, age: lastAge)
        if let share = shares[source] {
            holding.older = share.newest
            holdings[share.newest]!.newer = holder
            shares[source]!.newest = holder
            shares[source]!.amount += amount
        } else {
            shares[source] = Share(amount: amount, oldest: holder, age: lastAge, newest: holder)
        }
        holdings[holder] = holding
    }

    private mutating func unlink(_ holder: Holder) -> Holding? {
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

/// The origin of a connection, for the purposes of a ``Quota``.
///
/// IPv4 is grouped by address and IPv6 by /64, because one ISP customer gets a whole /64 and can use every address in
/// it. Known machines are distinguished by their full address.
package struct SourceAddress: Hashable, Sendable {
    private let isIPv6: Bool
    private let bits: UInt64
    /// The lower 64 bits of an IPv6 address, if they are significant.
    private let host: UInt64
    /// The id of a client's valid token, or 0. Clients at one address have separate shares if their tokens differ.
    package var token: UInt64 = 0

    /// - Parameters:
    ///   - address: nil if unknown; all such connections count as one source.
    ///   - isWhole: whether to distinguish addresses within a /64.
    package init(_ address: SocketAddress?, isWhole: Bool = false) {
        switch address {
        case .v4(let address):
            isIPv6 = false
            host = 0
            // In `struct sockaddr_in` it follows family and port.
            bits = withUnsafeBytes(of: address.address) {
                UInt64(UInt32(bigEndian: $0.loadUnaligned(fromByteOffset: 4, as: UInt32.self)))
            }
        case .v6(let address):
            // In `struct sockaddr_in6` it follows family, port and flow.
            let (prefix, rest) = withUnsafeBytes(of: address.address) {
                (
                    UInt64(bigEndian: $0.loadUnaligned(fromByteOffset: 8, as: UInt64.self)),
                    UInt64(bigEndian: $0.loadUnaligned(fromByteOffset: 16, as: UInt64.self))
                )
            }
            // ::ffff:0:0/96 holds IPv4-mapped addresses.
            isIPv6 = prefix != 0 || rest >> 32 != 0xFFFF
            bits = isIPv6 ? prefix : rest & 0xFFFF_FFFF
            host = isIPv6 && isWhole ? rest : 0
        case .unixDomainSocket, nil:
            isIPv6 = true
            bits = .max
            host = 0
        }
    }
}
