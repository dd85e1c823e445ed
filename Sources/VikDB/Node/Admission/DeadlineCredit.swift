/// Limits how many keys may be given a TTL while expiry is overdue. They are limited to half as many as expire, so the
/// backlog shrinks however fast clients write.
struct DeadlineCredit {
    /// The number of deadlines that may be added now. Negative after a large write; nil unless expiry is overdue.
    private var credit: Int?

    var isExhausted: Bool {
        guard let credit else { return false }
        return credit <= 0
    }

    /// The limit sets in without credit, and ends as soon as expiry has caught up.
    mutating func setExpiry(isOverdue: Bool) {
        if !isOverdue {
            credit = nil
        } else if credit == nil {
            credit = 0
        }
    }

    /// Records that a clock entry expires this many deadlines. No more than that many can be saved up.
    mutating func earn(expired: Int) {
        guard let saved = credit else { return }
        credit = min(saved + expired / 2, expired)
    }

    mutating func spend(_ deadlines: Int) { credit? -= deadlines }
}
