/// The total cost of some writes, by class.
struct WriteLoad {
    var renewal: Int = 0
    private(set) var reserved = 0
    private(set) var small = 0
    private(set) var bulk = 0

    /// Everything without priority.
    var ordinary: Int { small + bulk }
    var total: Int { renewal + reserved + ordinary }

    mutating func add(_ cost: WriteCost) { self[cost.class] += cost.inWindow }
    mutating func remove(_ cost: WriteCost) { self[cost.class] -= cost.inWindow }

    subscript(class: WriteCost.Class) -> Int {
        get {
            switch `class` {
            case .renewal: renewal
            case .reserved: reserved
            case .small: small
            case .bulk: bulk
            }
        }
        set {
            switch `class` {
            case .renewal: renewal = newValue
            case .reserved: reserved = newValue
            case .small: small = newValue
            case .bulk: bulk = newValue
            }
        }
    }

    static func + (left: Self, right: Self) -> Self {
        Self(
            renewal: left.renewal + right.renewal, reserved: left.reserved + right.reserved,
            small: left.small + right.small, bulk: left.bulk + right.bulk)
    }

    static func - (left: Self, right: Self) -> Self {
        Self(
            renewal: left.renewal - right.renewal, reserved: left.reserved - right.reserved,
            small: left.small - right.small, bulk: left.bulk - right.bulk)
    }
}
