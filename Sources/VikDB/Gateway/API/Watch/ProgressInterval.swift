import VikPlatform

/// The longest time for which a healthy node leaves a stream silent.
///
/// A progress line says that the node is not behind, so it follows a confirmation by the leader. A stream that has been
/// quiet for ``quietTime`` gets one at the next confirmation. A tenth of the interval is left for delays.
struct ProgressInterval: Equatable {
    static let allowed: ClosedRange<GatewayDuration> = .seconds(1) ... .minutes(1)
    static let standard = ProgressInterval(.seconds(10))
    /// A node confirms at least this often, because that is also how it notices that it is cut off.
    static let maxConfirmationInterval: GatewayDuration = .seconds(4)

    /// How often the node must confirm that it is not behind.
    let confirmationInterval: GatewayDuration
    let quietTime: GatewayDuration

    init(_ interval: GatewayDuration) {
        confirmationInterval = min(2 * interval / 5, Self.maxConfirmationInterval)
        quietTime = interval - confirmationInterval - interval / 10
    }
}
