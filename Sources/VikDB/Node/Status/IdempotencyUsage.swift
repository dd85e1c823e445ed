import VikStorage

/// Warns before the cluster has so many idempotency keys or slots that it forgets them early.
struct IdempotencyUsage {
    /// The warning ends at a lower count than it begins, so that a steady count does not fill the log.
    private static let beginPercent: UInt64 = 80
    private static let endPercent: UInt64 = 70

    private static let keyWarning: String =
        "the cluster is near or at its limit of idempotency keys, at which it forgets the oldest within less than a "
        + "day: raise -max-idempotency-keys, or use slots, which need cluster level 14 and clients of 0.12.0 or later"
    private static let slotWarning: String =
        "the cluster is near or at its limit of slots, at which it forgets the oldest within less than a day: "
        + "raise -max-idempotency-keys, or let programs keep their client instead of making one for each write"

    private(set) var warnings: [String] = []

    /// - Returns: the warnings that are new.
    mutating func update(_ engine: EngineStatistics, limit: UInt64) -> [String] {
        let before: [String] = warnings
        warnings = [(engine.idempotencyKeys, Self.keyWarning), (engine.idempotencySlots, Self.slotWarning)]
            .filter { count, warning in
                count >= max(1, limit * (before.contains(warning) ? Self.endPercent : Self.beginPercent) / 100)
            }.map(\.1)
        return warnings.filter { !before.contains($0) }
    }
}
