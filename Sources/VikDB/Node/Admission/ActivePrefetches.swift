import VikPlatform

/// Identifies a waiting write whose keys are being read.
package struct PrefetchTicket: Equatable, Sendable {
    /// Its number in the queue of its class.
    let number: UInt64
    let `class`: WriteCost.Class
    /// What it counts for in ``ActivePrefetches``.
    fileprivate let amount: Int
    let since: NodeInstant
}

/// Limits the writes whose keys are being read, in number and in cost, for each class on its own.
///
/// The caller checks ``hasRoom(for:)`` before each ``begin(_:_:at:)``, and must end each ticket exactly once, even if
/// its write has been rejected meanwhile.
struct ActivePrefetches {
    /// Small and bulk writes together leave some threads of the lane to revocations and expiry.
    private static let maxCount: Int = Lane.maxPrefetchJobs / 2 - 2

    private let maxCost: Int
    private var load = WriteLoad()
    private(set) var tickets: [PrefetchTicket] = []

    init(maxCost: Int) {
        self.maxCost = maxCost
    }

    func hasRoom(for class: WriteCost.Class) -> Bool { load[`class`] < maxCost }

    mutating func begin(_ number: UInt64, _ cost: WriteCost, at now: NodeInstant) -> PrefetchTicket {
        // Each write counts for at least this much, so the limit on the cost also limits their number.
        let minAmount = maxCost / Self.maxCount + 1
        let amount = max(cost.amount, minAmount)
        let ticket = PrefetchTicket(number: number, class: cost.class, amount: amount, since: now)
        load[ticket.class] += amount
        tickets.append(ticket)
        return ticket
    }

    mutating func end(_ ticket: PrefetchTicket) {
        load[ticket.class] -= ticket.amount
        tickets.removeAll { $0 == ticket }
    }
}
