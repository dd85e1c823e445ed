import VikNetwork

/// Represents a connection or a watcher in the budget that limits their number.
package final class Seat: Hashable, Sendable {
    let source: SourceAddress
    let evict: @Sendable (Seat) -> Void

    /// - Parameter evict: called once if its holder is evicted, on the evicting connection's thread.
    package init(of source: SourceAddress, evict: @escaping @Sendable (Seat) -> Void) {
        self.source = source
        self.evict = evict
    }

    package static func == (one: Seat, other: Seat) -> Bool { one === other }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}
