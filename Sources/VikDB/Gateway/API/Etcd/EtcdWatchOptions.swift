import VikWire

/// The messages of a request to `/v3/watch`. All its watches share one stream and one position in the log.
struct EtcdWatchOptions: Equatable, Sendable {
    /// etcd's `WatchCreateRequest`.
    struct Watch: Equatable {
        var range = KeyRange(start: [], end: [])
        /// The first revision to send; 0 for the next one.
        var startRevision: LogIndex = 0
        var id: Int64 = 0
        var reportsProgress = false
        var omitsPuts = false
        var omitsDeletes = false
        var wantsPrevious = false

        func wants(_ change: Change, at index: LogIndex) -> Bool {
            let isOmitted = change.value == nil ? omitsDeletes : omitsPuts
            guard index >= startRevision, !isOmitted else { return false }
            guard !ChangeWindow.precedes(change.key, range.start) else { return false }
            return range.end.isEmpty || ChangeWindow.precedes(change.key, range.end)
        }
    }

    /// What the stream begins with, one for each message.
    enum Reply: Equatable {
        case created(id: Int64, startRevision: LogIndex)
        case rejected(reason: String)
        case canceled(id: Int64)
        case compacted(id: Int64, revision: LogIndex)
    }

    static let maxMessages = 64

    private(set) var watches: [Watch] = []
    private(set) var replies: [Reply] = []
    /// False for HTTP/1.0.
    let isChunked: Bool
    private var nextID: Int64 = 0

    init(isChunked: Bool) {
        self.isChunked = isChunked
    }

    var reportsProgress: Bool { watches.contains(where: \.reportsProgress) }

    var wantsPrevious: Bool { watches.contains(where: \.wantsPrevious) }

    /// An id of 0 stands for the next free one.
    mutating func create(_ watch: Watch) {
        func isUsed(_ id: Int64) -> Bool { watches.contains { $0.id == id } }
        guard !watch.range.isEmpty else { return replies.append(.rejected(reason: "mvcc: watcher range is empty")) }
        var watch = watch
        if watch.id == 0 {
            while isUsed(nextID) { nextID += 1 }
            watch.id = nextID
            nextID += 1
        } else if isUsed(watch.id) {
            return replies.append(.rejected(reason: "mvcc: duplicate watch ID provided on the WatchStream"))
        }
        watches.append(watch)
        replies.append(.created(id: watch.id, startRevision: watch.startRevision))
    }

    /// - Returns: false if no watch has this id.
    mutating func cancel(_ id: Int64) -> Bool {
        guard let position = watches.firstIndex(where: { $0.id == id }) else { return false }
        watches.remove(at: position)
        replies.append(.canceled(id: id))
        return true
    }

    /// Cancels each watch that would show a state before the oldest one that is available for its keys.
    mutating func cancel(before oldest: (KeyRange) -> LogIndex) {
        let compacted: [(id: Int64, revision: LogIndex)] = watches.compactMap { watch in
            // Clients watch from the revision that they have just read, which may be the oldest.
            let first: LogIndex = oldest(watch.range) + (watch.wantsPrevious ? 1 : 0)
            return watch.startRevision > 0 && watch.startRevision < first ? (watch.id, first) : nil
        }
        replies += compacted.map { .compacted(id: $0.id, revision: $0.revision) }
        watches.removeAll { watch in compacted.contains { $0.id == watch.id } }
    }

    /// Fixes the start of the watches that have none.
    ///
    /// - Returns: the last entry that no watch wants.
    mutating func start(at current: LogIndex) -> LogIndex {
        for position in watches.indices where watches[position].startRevision == 0 {
            watches[position].startRevision = current + 1
        }
        return watches.reduce(current) { min($0, $1.startRevision - 1) }
    }
}
