import VikPlatform

/// In tests, which advance time tick by tick, a bare number counts ticks. The product's code must name a unit.
extension TickDuration: ExpressibleByIntegerLiteral {
    public init(integerLiteral ticks: Int) { self = .ticks(ticks) }
}

extension TickInstant: ExpressibleByIntegerLiteral {
    public init(integerLiteral ticks: Int) { self.init(ticks: ticks) }
}
