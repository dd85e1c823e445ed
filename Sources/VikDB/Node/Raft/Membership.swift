import VikWire

/// A configuration and the index of its entry.
package struct IndexedConfiguration: Equatable, Sendable {
    package let index: LogIndex
    package let configuration: Configuration

    package init(index: LogIndex, configuration: Configuration) {
        self.index = index
        self.configuration = configuration
    }
}

/// The members of the cluster according to this log.
///
/// The log may hold several configurations. "Elections while logs differ" in docs/invariants.md explains which one
/// applies to each decision.
struct Membership {
    /// Every configuration in the log that may still matter: the newest committed one and all after it. Invariant: in
    /// log order, and none beyond the end of the log.
    private(set) var configurations: [IndexedConfiguration]
    /// The entry with which this node would bootstrap the cluster, set while every founder reports an empty store
    /// (invariant 9). It counts only while the log holds no configuration.
    var bootstrap: Configuration?

    init(configurations: [IndexedConfiguration]) {
        self.configurations = configurations
    }

    /// The newest configuration, committed or not.
    var latest: Configuration? { configurations.last?.configuration ?? bootstrap }
    var latestIndex: LogIndex { configurations.last?.index ?? 0 }

    /// The *counting* configuration, whose stores count: the newest one that is known to be committed, or the oldest in
    /// the log if there is none. So a store takes a member's place only once a quorum of the others has agreed
    /// (invariant 10).
    func counting(commit: LogIndex) -> Configuration? {
        (committed(commit: commit) ?? configurations.first)?.configuration ?? bootstrap
    }

    /// The store that the counting configuration records for `member`; nil if this log does not say, or if none is
    /// recorded yet.
    func storeOnRecord(of member: MemberID, commit: LogIndex) -> StoreID? {
        guard !configurations.isEmpty, let store = counting(commit: commit)?.member(member)?.store, store != .zero
        else {
            return nil
        }
        return store
    }

    /// The newest configuration that this log proves to be committed. The commit index proves it, and so does a later
    /// configuration, because a leader appends one only once the one before it is committed (dissertation §4.1). The
    /// second proof survives a restart that lost the commit index.
    func committed(commit: LogIndex) -> IndexedConfiguration? {
        let followed = configurations.dropLast().last
        guard let known = newest(through: commit) else { return followed }
        guard let followed, followed.index > known.index else { return known }
        return followed
    }

    /// Every configuration in the log after the counting one.
    func pending(commit: LogIndex) -> some Collection<IndexedConfiguration> {
        let counting = committed(commit: commit)?.index ?? configurations.first?.index ?? 0
        return configurations.drop { $0.index <= counting }
    }

    /// The counting configuration and its successors, limited to those that are durable on this node.
    func durable(commit: LogIndex, stable: LogIndex) -> ArraySlice<IndexedConfiguration> {
        let counting = newest(through: min(commit, stable))?.index ?? configurations.first?.index ?? 0
        return configurations.drop { $0.index < counting }.prefix { $0.index <= stable }
    }

    /// The newest configuration at or before `index`.
    func newest(through index: LogIndex) -> IndexedConfiguration? {
        configurations.last { $0.index <= index }
    }

    mutating func append(_ configuration: Configuration, at index: LogIndex) {
        configurations.append(IndexedConfiguration(index: index, configuration: configuration))
    }

    /// Rolls back with the log.
    mutating func truncate(from index: LogIndex) {
        configurations.removeAll { $0.index >= index }
    }

    /// Forgets every configuration before the newest one that is committed and durable here.
    mutating func forgetReplaced(applicable: LogIndex) {
        guard let newest = configurations.lastIndex(where: { $0.index <= applicable }) else { return }
        configurations.removeFirst(newest)
    }
}
