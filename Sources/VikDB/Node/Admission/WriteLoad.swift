/// The total cost of some writes, by class.
struct WriteLoad {
    private(set) var reserved = 0
    private(set) var small = 0
    private(set) var bulk = 0

    /// Everything that is not reserved.
    var ordinary: Int { small + bulk }
    var total: Int { reserved + ordinary }

    mutating func add(_ cost: WriteCost) { self[cost.class] += cost.amount }
    mutating func remove(_ cost: WriteCost) { self[cost.class] -= cost.amount }

    subscript(class: WriteCost.Class) -> Int {
        get {
            switch `class` {
            case .reserved: reserved
            case .small: small
            case .bulk: bulk
            }
        }
        set {
            switch `class` {
            case .reserved: reserved = newValue
            case .small: small = newValue
            case .bulk: bulk = newValue
            }
        }
    }

    static func + (left: Self, right: Self) -> Self {
        Self(reserved: left.reserved + right.reserved, small: left.small + right.small, bulk: left.bulk + right.bulk)
    }

    static func - (left: Self, right: Self) -> Self {
        Self(reserved: left.reserved - right.reserved, small: left.small - right.small, bulk: left.bulk - right.bulk)
    }
}
