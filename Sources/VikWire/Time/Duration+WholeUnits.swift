/// For durations that are not negative. `Duration` computes with 128 bits, so keep these off hot paths.
extension Duration {
    /// Rounded down.
    package var wholeSeconds: UInt64 { UInt64(components.seconds) }

    /// Rounded down.
    package var wholeMilliseconds: UInt64 { UInt64((self * 1_000).components.seconds) }
}
