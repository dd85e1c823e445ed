import NIOCore

/// How long a node may respond to nobody before its clients try another. It has no clock.
///
/// Only an acknowledged put lowers it: redirects, errors and gets are quick even when every disk is slow.
package struct SilenceLimit {
    /// As long as the first attempt of a `VikClient`.
    package static let shortest: TimeAmount = .milliseconds(2_500)
    /// Well above the 5 seconds within which a node responds to any request.
    static let longest: TimeAmount = .seconds(15)

    package private(set) var time: TimeAmount = Self.shortest

    package init() {}

    /// - Parameter limit: what ``time`` was when that attempt began, so that simultaneous timeouts count once.
    package mutating func noteTimeout(after limit: TimeAmount) {
        time = min(max(time, limit * 2), Self.longest)
    }

    package mutating func noteAcknowledgement(after latency: TimeAmount) {
        time = min(max(Self.shortest, latency * 3), Self.longest)
    }
}
