import NIOCore
import VikWire

/// Finds the watchers that match a change, without visiting those that do not.
struct FilterIndex {
    /// Watchers with the same filter. Their lines are encoded once.
    final class Group {
        let filter: WatchFilter
        var watchers: [ObjectIdentifier: Watcher] = [:]

        fileprivate init(_ filter: WatchFilter) {
            self.filter = filter
        }
    }

    private var groups: [WatchFilter: Group] = [:]
    private var keys: [ByteBuffer: [Group]] = [:]
    /// By the length of the prefix.
    private var prefixes: [Int: [ByteBuffer: [Group]]] = [:]

    mutating func add(_ watcher: Watcher) {
        let filter = watcher.filter
        if let group = groups[filter] {
            group.watchers[ObjectIdentifier(watcher)] = watcher
            return
        }
        let group = Group(filter)
        group.watchers[ObjectIdentifier(watcher)] = watcher
        groups[filter] = group
        for key in filter.keys { keys[ByteBuffer(bytes: key), default: []].append(group) }
        for prefix in filter.coveredPrefixes {
            prefixes[prefix.count, default: [:]][ByteBuffer(bytes: prefix), default: []].append(group)
        }
    }

    mutating func remove(_ watcher: Watcher) {
        let filter = watcher.filter
        guard let group = groups[filter] else { return }
        group.watchers[ObjectIdentifier(watcher)] = nil
        guard group.watchers.isEmpty else { return }
        groups[filter] = nil
        for key in filter.keys { Self.remove(group, from: &keys, ByteBuffer(bytes: key)) }
        for prefix in filter.coveredPrefixes {
            Self.remove(group, from: &prefixes[prefix.count, default: [:]], ByteBuffer(bytes: prefix))
            if prefixes[prefix.count]?.isEmpty == true { prefixes[prefix.count] = nil }
        }
    }

    private static func remove(_ group: Group, from groups: inout [ByteBuffer: [Group]], _ key: ByteBuffer) {
        groups[key]?.removeAll { $0 === group }
        if groups[key]?.isEmpty == true { groups[key] = nil }
    }

    /// The lines of a batch for each matching group.
    func lines(of batch: ChangeBatch) -> [(group: Group, lines: ByteBuffer)] {
        var found: [ObjectIdentifier: (group: Group, lines: ChangeLines)] = [:]
        for entry in batch.entries {
            var wanted: [ObjectIdentifier: (group: Group, changes: [Change])] = [:]
            for change in entry.changes {
                for group in groups(for: change.key) {
                    wanted[ObjectIdentifier(group), default: (group, [])].changes.append(change)
                }
            }
            for (id, (group, changes)) in wanted {
                found[id, default: (group, ChangeLines(group.filter.format))].lines
                    .changes(changes, at: entry.index, isKeysOnly: group.filter.isKeysOnly)
            }
        }
        return found.values.map { ($0.group, $0.lines.bytes) }
    }

    /// The groups that match `key`, without duplicates.
    private func groups(for key: ByteBuffer) -> [Group] {
        var found = keys[key] ?? []
        for (length, prefixes) in prefixes where length <= key.readableBytes {
            for group in prefixes[key.getSlice(at: key.readerIndex, length: length)!] ?? []
            where !found.contains(where: { $0 === group }) { found.append(group) }
        }
        return found
    }
}

extension WatchFilter {
    fileprivate var coveredPrefixes: Set<[UInt8]> { prefixes.isEmpty && keys.isEmpty ? [[]] : Set(prefixes) }
}

/// A watcher and its progress through the log.
final class Watcher {
    enum Stage {
        /// The node has yet to confirm the starting position.
        case beginning
        /// The initial state as of ``Watcher/position`` is being sent, and these ranges remain.
        case listing([KeyRange], pin: UInt64?)
        case following
    }

    let request: WatchRequest
    var filter: WatchFilter { request.filter }
    let connection: any WatcherConnection
    /// The connection's slot.
    let slot: Int
    var stage = Stage.beginning
    /// Everything up to this index has been sent; nil if the watcher is at the shared reader's position.
    var position: LogIndex? = 0
    /// Whether the stream has begun.
    var hasBegun = false
    /// The kernel has not yet accepted the last lines sent.
    var isTaking = false
    var isOver = false
    /// In ticks.
    var lastLineAt: UInt64 = 0
    /// When a long poll times out.
    var deadline = UInt64.max

    init(_ request: WatchRequest, _ connection: any WatcherConnection, slot: Int) {
        self.request = request
        self.connection = connection
        self.slot = slot
    }
}

/// A watcher's connection.
protocol WatcherConnection: AnyObject {
    /// Sends lines of a stream. ``ChangeFeed/isReady(_:)`` follows once the kernel has taken them.
    func send(_ lines: ByteBuffer, isLast: Bool)
    /// Ends a long poll, or a stream that has not begun.
    func end(_ outcome: Result<WatchAnswer, HTTPFailure>)
    /// Whether the client has stopped waiting.
    var hasGivenUp: Bool { get }
}

/// The response to a long poll.
struct WatchAnswer {
    /// The response covers all entries up to this index.
    var id: LogIndex
    /// Elements of an array; empty if nothing changed before the timeout.
    var lines: ByteBuffer
}
