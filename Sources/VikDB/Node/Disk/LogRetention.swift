import VikWire

/// Decides how much of the log may be discarded.
///
/// Recovery does not need entries that the tables hold. But a follower that lags a little is served from the log, and a
/// snapshot costs far more. So the newest entries are kept, and so are those that a responsive follower needs next,
/// until the log reaches its size limit. A follower that has just installed a snapshot must find the entry after it, or
/// it would need another snapshot at once.
package struct LogRetention {
    private let flushed: LogIndex
    private let last: LogIndex
    private let tailEntries: UInt64
    private let tailStart: LogIndex
    private let needed: LogIndex?
    private let snapshotRetryLimit: LogIndex?
    private let resumable: LogIndex?
    private let archived: LogIndex?

    /// - Parameters:
    ///   - flushed: the last entry that the tables hold.
    ///   - tailStart: the first entry of the tail, as limited by its size in bytes.
    ///   - neededByPeers: the last entry that no responsive follower needs; nil if none needs any.
    ///   - snapshotRetryLimit: the same for followers whose last snapshot the log outran. It applies whatever the size
    ///     of the log.
    ///   - resumable: the last entry that no resuming watcher can need.
    ///   - archived: the last entry that no responsive archiver needs.
    ///   - logBytes: the size of the log. From `maxLogBytes` on, `neededByPeers` is ignored.
    package init(
        flushed: LogIndex, last: LogIndex, tailEntries: UInt64, tailStart: LogIndex, neededByPeers: LogIndex?,
        snapshotRetryLimit: LogIndex? = nil, resumable: LogIndex? = nil, archived: LogIndex? = nil, logBytes: UInt64,
        maxLogBytes: UInt64
    ) {
        self.flushed = flushed
        self.last = last
        self.tailEntries = tailEntries
        self.tailStart = tailStart
        self.needed = logBytes < maxLogBytes ? neededByPeers : nil
        self.snapshotRetryLimit = snapshotRetryLimit
        self.resumable = resumable
        self.archived = archived
    }

    /// The last entry that may be discarded.
    package var discardable: LogIndex {
        let tail = max(last.rewound(by: Int(clamping: tailEntries)), tailStart.rewound(by: 1))
        return min(flushed, tail, needed ?? .max, snapshotRetryLimit ?? .max, resumable ?? .max, archived ?? .max)
    }
}
