import NIOCore
import Testing
import VikNetwork
import VikTestSupport
import VikWire

@Suite struct QuotaTests {
    private static func source(_ host: String) throws -> SourceAddress {
        SourceAddress(try SocketAddress(ipAddress: host, port: 1))
    }

    /// IPv4 by address, however it is written; IPv6 by /64.
    @Test func sourcesAreGroupedByIPv4AddressOrIPv6Prefix() throws {
        let same = [
            ("10.0.0.1", "::ffff:10.0.0.1"), ("2001:db8:0:1::1", "2001:db8:0:1:ffff::2"), ("::1", "::2"),
        ]
        for (one, other) in same { #expect(try Self.source(one) == Self.source(other), "\(one) \(other)") }
        let different = [
            ("10.0.0.1", "10.0.0.2"), ("127.0.0.1", "::1"), ("0.0.0.0", "::"), ("2001:db8:0:1::1", "2001:db8:0:2::1"),
            ("::ffff:10.0.0.1", "::ffff:10.0.0.2"), ("::fffe:10.0.0.1", "10.0.0.1"),
        ]
        for (one, other) in different { #expect(try Self.source(one) != Self.source(other), "\(one) \(other)") }
        #expect(SourceAddress(nil) == SourceAddress(nil))
        #expect(try SourceAddress(nil) != Self.source("0.0.0.0"))
    }

    /// One address may have everything, until another one wants some.
    @Test func newHolderEvictsTheOldestOfTheAddressWithTheLargestShare() throws {
        let a = try Self.source("10.0.0.1")
        let b = try Self.source("10.0.0.2")
        let c = try Self.source("10.0.0.3")
        var budget = Quota<Int>(limit: 4)
        for holder in 1...4 { #expect(budget.admit(holder, of: a) == nil) }
        #expect(budget.admit(5, of: a) == 1, "an address with all places replaces its own")
        #expect(budget.admit(6, of: b) == 2)
        #expect(budget.admit(7, of: b) == 3)
        // Both have two, so either must give one up to get a third.
        #expect(budget.displaced(by: a) == 4 && budget.displaced(by: b) == 6)
        // Among equal shares, the one with the oldest holder is chosen.
        #expect(budget.admit(8, of: c) == 4)
        budget.renew(6)
        #expect(budget.admit(9, of: c) == 7)
        #expect(budget.total == 4)
        #expect(!budget.remove(7) && budget.remove(9))
        #expect(budget.displaced(by: c) == nil)
    }

    @Test func takingAnAmountEvictsOnlyFromAddressesWithALargerShare() throws {
        let a = try Self.source("10.0.0.1")
        let b = try Self.source("10.0.0.2")
        var budget = Quota<Int>(limit: 100)
        for holder in 1...3 { #expect(budget.take(30, for: holder, of: a) == []) }
        #expect(budget.take(20, for: 4, of: a) == nil)
        #expect(budget.take(60, for: 5, of: b) == nil, "the other one need not go below that")
        #expect(budget.take(50, for: 5, of: b) == [1, 2])
        #expect(budget.take(30, for: 5, of: b) == nil && budget.total == 80, "it has more than the other one by now")
        #expect(budget.take(101, for: 6, of: b) == nil)
        budget.release(40, of: 5)
        budget.release(10, of: 1)
        #expect(budget.total == 40)
        budget.release(10, of: 5)
        #expect(!budget.remove(5) && budget.remove(3) && budget.total == 0)
    }

    /// Compared against a plain list with linear search.
    @Test(arguments: Seeds.list(20)) func randomOperationsAgreeWithAReferenceModel(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let sources = try (1...5).map { try Self.source("10.0.0.\($0)") }
        let limit = Int.random(in: 1...40, using: &random)
        var budget = Quota<Int>(limit: limit)
        /// By age.
        var expected: [(holder: Int, source: SourceAddress, amount: Int)] = []
        func share(_ source: SourceAddress) -> Int { expected.reduce(0) { $0 + ($1.source == source ? $1.amount : 0) } }
        func displace(_ holder: Int, wanting amount: Int, _ source: SourceAddress) {
            let place = expected.firstIndex { $0.holder == holder }!
            let victim = expected[place].source
            #expect(expected[..<place].allSatisfy { $0.source != victim }, "the oldest one of its address")
            let most = share(victim) + (victim == source ? amount : 0)
            #expect(sources.allSatisfy { share($0) + ($0 == source && share($0) > 0 ? amount : 0) <= most })
            expected.remove(at: place)
        }
        for holder in 0..<2_000 {
            let source = sources.randomElement(using: &random)!
            switch Int.random(in: 0..<6, using: &random) {
            case 0, 1:
                let hadRoom = budget.total < limit
                let displaced = budget.admit(holder, of: source)
                #expect((displaced == nil) == hadRoom)
                if let displaced { displace(displaced, wanting: 1, source) }
                expected.append((holder, source, 1))
            case 2, 3:
                let amount = Int.random(in: 1...limit, using: &random)
                let hadRoom = budget.total + amount <= limit
                if let displaced = budget.take(amount, for: holder, of: source) {
                    #expect(displaced.isEmpty == hadRoom)
                    for holder in displaced { displace(holder, wanting: 0, source) }
                    expected.append((holder, source, amount))
                } else {
                    let wanted = share(source) + amount
                    let available = sources.reduce(0) { $0 + max(0, share($1) - wanted) }
                    #expect(budget.total + amount - available > limit)
                }
            case 4:
                guard let place = expected.indices.randomElement(using: &random) else { break }
                let amount = Int.random(in: 1...expected[place].amount, using: &random)
                budget.release(amount, of: expected[place].holder)
                expected[place].amount -= amount
                if expected[place].amount == 0 { expected.remove(at: place) }
            default:
                guard let place = expected.indices.randomElement(using: &random) else { break }
                let renewed = expected.remove(at: place)
                budget.renew(renewed.holder)
                expected.append(renewed)
            }
            #expect(budget.total == expected.reduce(0) { $0 + $1.amount } && budget.total <= limit)
        }
        for (holder, _, _) in expected { #expect(budget.remove(holder) == true) }
        #expect(budget.total == 0)
    }
}
