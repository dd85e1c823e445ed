import NIOCore
import VikWire

/// The stream of `/v3/watch`, which all the watches of a request share.
struct EtcdWatchStream: WatchDialect {
    private var options: EtcdWatchOptions
    /// Some of etcd's clients never notice that a stream has ended, so it waits unless they have asked otherwise.
    let needsMajority: Bool

    init(_ options: EtcdWatchOptions, needsMajority: Bool) {
        self.needsMajority = needsMajority
        self.options = options
    }

    var reportsProgress: Bool { options.reportsProgress }
    var wantsPrevious: Bool { options.wantsPrevious }
    var rangesWithPrevious: [KeyRange] { options.watches.filter(\.wantsPrevious).map(\.range) }

    /// etcd confirms a watch before it knows whether it has the history, and waits for a revision in the future.
    mutating func start(at current: LogIndex, on node: ServingNode, oldest: (KeyRange) -> LogIndex) -> WatchPart {
        options.cancel(before: oldest)
        let position = options.start(at: current)
        var encoder = EtcdWatchEncoder(options, EtcdHeader(node))
        encoder.begin(at: current)
        return WatchPart(bytes: encoder.bytes, next: WatchCursor(position: position))
    }

    /// Renders one message for each entry and each watch that wants any of its changes.
    func render(
        _ matches: [Int], continuing line: OpenLine?, with writer: PartWriter, on node: ServingNode,
        comparisons: inout Int
    ) -> WatchPart? {
        let window = writer.window
        var encoder = EtcdWatchEncoder(options, EtcdHeader(node))
        var rest = matches[...]
        var line = line
        while let firstMatch = rest.first {
            let index = window.indexes[firstMatch]
            let entry = rest.prefix { window.indexes[$0] == index }
            let firstChange = window.firstChange(after: index - 1)
            let firstWatch = line?.watch ?? 0
            // Once any watch has been sent a part of this entry, the stream must not restart the entry.
            var isStarted = line != nil
            for (turn, watch) in options.watches.enumerated().dropFirst(firstWatch) {
                // Only the first watch of this part can have a line to continue.
                let open = line?.hasBegun == true ? line : nil
                line = nil
                let firstUnsent = firstChange + (open?.change ?? 0)
                let wanted = entry.filter { $0 >= firstUnsent && watch.wants(window.changes[$0], at: index) }
                comparisons += entry.count
                // etcd's event for a put needs the key's metadata. Without it the stream ends, after what precedes it.
                let lacksMetadata = wanted.contains { match in
                    window.changes[match].value != nil && window.changes[match].metadata == nil
                }
                guard !lacksMetadata else {
                    guard encoder.count > 0 else { return nil }
                    let stop = isStarted ? OpenLine(change: 0, watch: turn, hasBegun: false) : nil
                    return WatchPart(bytes: encoder.bytes, next: WatchCursor(position: index - 1, line: stop))
                }
                encoder.watchID = watch.id
                encoder.writesPrevious = watch.wantsPrevious
                var next = writer.write(wanted, continuing: open, to: &encoder)
                // A position before this entry means that the part is full.
                if next.position == index - 1 {
                    if next.line == nil, isStarted { next.line = OpenLine(change: 0, hasBegun: false) }
                    next.line?.watch = turn
                    return WatchPart(bytes: encoder.bytes, next: next)
                }
                isStarted = isStarted || !wanted.isEmpty
            }
            rest = rest[entry.endIndex...]
        }
        return WatchPart(bytes: encoder.bytes, next: WatchCursor(position: window.through))
    }

    func progress(at position: LogIndex, on node: ServingNode) -> ByteBuffer {
        var encoder = EtcdWatchEncoder(options, EtcdHeader(node))
        encoder.progress(at: position)
        return encoder.bytes
    }

    func end(_ reason: WatchEnd, at position: LogIndex, failure: HTTPFailure?, on node: ServingNode) -> ByteBuffer {
        var encoder = EtcdWatchEncoder(options, EtcdHeader(node))
        encoder.end(reason, at: position, failure: failure)
        return encoder.bytes
    }
}
