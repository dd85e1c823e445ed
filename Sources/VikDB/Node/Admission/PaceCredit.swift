/// Enforces the ``WritePace`` as a token bucket: each tick adds credit, and each released write spends its cost.
///
/// A write may spend more than is left, or a large one could never go. Bulk writes then wait until the debt is paid.
/// Small writes continue meanwhile on a credit of their own, which grows at a quarter of the pace.
struct PaceCredit {
    /// An idle queue saves up the credit of this many ticks, so that a short burst is not delayed.
    private static let burstTicks: Int = 10

    /// Negative during a debt; nil while there is no pace.
    private var credit: Int?
    private var smallCredit: Int = 0

    /// Whether only small writes may go, if any.
    var isExhausted: Bool {
        guard let credit else { return false }
        return credit <= 0
    }

    func allows(_ class: WriteCost.Class) -> Bool {
        switch `class` {
        case .renewal, .reserved: true
        case .small: !isExhausted || smallCredit > 0
        case .bulk: !isExhausted
        }
    }

    /// Call once per tick.
    ///
    /// - Parameter pace: the cost allowed per tick; nil for no limit.
    mutating func refill(pace: Int?) {
        guard let pace else {
            credit = nil
            smallCredit = 0
            return
        }
        let maxCredit = Self.burstTicks * pace
        // A pace that has just set in starts with a full bucket.
        let saved = credit ?? maxCredit
        credit = min(saved + pace, maxCredit)
        smallCredit = min(smallCredit + pace / 4, maxCredit)
    }

    /// Lifts the limit until the next ``refill(pace:)``.
    mutating func removeLimit() { credit = nil }

    mutating func spend(_ amount: Int) {
        if isExhausted { smallCredit -= amount }
        credit? -= amount
    }
}
