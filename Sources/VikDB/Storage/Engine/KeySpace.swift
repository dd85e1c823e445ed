/// The namespace a key belongs to. It is the first byte of every internal key, so no range spans two spaces.
package enum KeySpace: UInt8, Sendable, CaseIterable {
    /// The cluster's own metadata: see ``ClusterRecord``.
    case system = 0
    /// Keys written by clients.
    case user = 1
    /// The effects of each transaction, by entry index. These records are local to the node and are kept while its log
    /// holds the entry. Snapshots, the state hash and ``VisibleCursor`` all exclude them.
    case effects = 2

    /// The first space that is local to this node. Only the spaces before it are replicated.
    package static let firstLocal = KeySpace.effects
}
