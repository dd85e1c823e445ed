import NIOCore
import VikWire

/// How far a stream has got: everything up to `position` has been sent, and possibly the beginning of the next entry.
struct WatchCursor {
    var position: LogIndex
    var line: OpenLine?
}

/// Where a line continues: at this change of its entry and, if that has begun, at this byte of its value. Offsets
/// beyond the value are in the previous one.
struct OpenLine {
    var change: Int
    var valueOffset: Int?
    /// If several watches share the stream, each has its own line for an entry: whose turn it is, and whether its line
    /// has begun.
    var watch = 0
    var hasBegun = true
}

/// Fills one part of a watch's response with the changes of a window, and decides where the part ends.
struct PartWriter {
    /// A long poll's response ends with the line that takes it to this size.
    private static let pollBytes = 256 << 10

    let window: ChangeWindow
    /// No line begins beyond `softLimit`, and a line is cut at `limit`. The gap lets most parts end between lines,
    /// where a stream can end properly.
    private let softLimit: Int
    private let limit: Int
    private let isKeysOnly: Bool

    /// - Parameter partBytes: nil for a long poll, whose lines are never cut.
    init(_ window: ChangeWindow, partBytes: Int?, isKeysOnly: Bool) {
        self.window = window
        softLimit = partBytes.map { $0 / 4 * 3 } ?? Self.pollBytes
        limit = partBytes ?? Int.max / 2
        self.isKeysOnly = isKeysOnly
    }

    /// Encodes the changes at the positions `matches`, until the part is full.
    ///
    /// - Returns: where the stream continues.
    func write(_ matches: [Int], continuing line: OpenLine?, to encoder: inout some ChangeEncoder) -> WatchCursor {
        // The entry whose line has begun and not ended.
        var open: LogIndex?
        if line != nil, let first = matches.first { open = window.indexes[first] }
        var valueOffset = line?.valueOffset
        for (number, match) in matches.enumerated() {
            let change = window.changes[match]
            let index = window.indexes[match]
            func inLine(valueOffset: Int?) -> WatchCursor {
                let change = match - window.firstChange(after: index - 1)
                return WatchCursor(position: index - 1, line: OpenLine(change: change, valueOffset: valueOffset))
            }
            let isFirst = open != index
            if isFirst {
                if open != nil { encoder.finishEntry() }
                guard encoder.count < softLimit else { return WatchCursor(position: index - 1) }
                let matchesOfEntry = matches[number...].lazy.prefix { window.indexes[$0] == index }
                encoder.beginEntry(index, matchesOfEntry.map { window.changes[$0] })
                open = index
            } else if encoder.count >= limit {
                return inLine(valueOffset: nil)
            }
            let value = isKeysOnly ? nil : change.value
            if valueOffset == nil { encoder.beginChange(change, at: index, isFirst: isFirst, hasValue: value != nil) }
            let length = value?.readableBytes ?? 0
            let offset = valueOffset ?? 0
            if let value, offset <= length {
                let rest = encoder.value(value.readableBytesUInt8Span, from: offset, limit: limit)
                if let rest { return inLine(valueOffset: rest) }
            }
            // Offsets beyond `length` are in the previous value.
            if encoder.writesPrevious, let previous = change.previous?.stored {
                if offset <= length { encoder.beginPrevious(previous, of: change) }
                let rest = encoder.value(previous.bytes.span, from: max(0, offset - length), limit: limit)
                if let rest { return inLine(valueOffset: length + rest) }
            }
            valueOffset = nil
            encoder.finishChange(change)
        }
        if open != nil { encoder.finishEntry() }
        return WatchCursor(position: window.through)
    }
}
