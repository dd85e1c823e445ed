import NIOCore
import VikWire

/// How far clients have requested the cluster to discard its history.
package struct HistoryCutoffs: Equatable, Sendable {
    /// No route serves an earlier state.
    package var forgotten: LogIndex = 0
    /// No route under `/v3` serves an earlier state.
    package var compacted: LogIndex = 0

    package init() {}

    var bytes: [UInt8] { [UInt8](bigEndian: forgotten.rawValue, compacted.rawValue) }

    package init?(_ bytes: some Collection<UInt8>) {
        guard let (first, second) = numberPair(bytes) else { return nil }
        forgotten = LogIndex(rawValue: first)
        compacted = LogIndex(rawValue: second)
    }
}

/// The entries from ``index`` up to the next label were written in the second ``time``. Labels are numbered
/// consecutively. Their indexes ascend, and within a run (``RunStart``) their times never fall.
package struct TimeLabel: Equatable, Sendable {
    package var index: LogIndex
    package var time: UnixTime

    var bytes: [UInt8] { [UInt8](bigEndian: index.rawValue, time.seconds) }

    package init(index: LogIndex, time: UnixTime) {
        self.index = index
        self.time = time
    }

    package init?(_ bytes: some Collection<UInt8>) {
        guard let (index, seconds) = numberPair(bytes), index > 0, seconds <= UnixTime.latest.seconds else {
            return nil
        }
        self.init(index: LogIndex(rawValue: index), time: UnixTime(seconds: seconds))
    }

    /// Decodes the numbers of the labels that are in use.
    package static func range(_ bytes: some Collection<UInt8>) -> Range<UInt64>? {
        guard let (first, end) = numberPair(bytes), first <= end else { return nil }
        return first..<end
    }
}

/// The first label of a *run*: consecutive time labels that one clock has produced without being set. Times ascend
/// within a run, but may jump either way from one run to the next.
package struct RunStart: Equatable, Sendable {
    package enum Kind: UInt8, Sendable {
        case newLeader = 1
        case clockStep = 2
        /// Writes may have happened at any time between the previous run and this one.
        case unknownGap = 3
    }

    /// A query reads two labels of each run.
    static let maxCount: Int = 64

    package var number: UInt64
    package var kind: Kind
}

/// The encoding of the record ``ClusterRecord/labelRuns``.
extension RunStart {
    static func record(_ starts: [RunStart]) -> [UInt8] {
        starts.flatMap { [UInt8](bigEndian: $0.number) + [$0.kind.rawValue] }
    }

    /// Nil if the encoding is invalid.
    package static func list(in record: some Collection<UInt8>) -> [RunStart]? {
        var buffer = ByteBuffer(bytes: record)
        var starts: [RunStart] = []
        while let (number, rawKind) = buffer.readMultipleIntegers(as: (UInt64, UInt8).self) {
            guard let kind = Kind(rawValue: rawKind), number <= WireLimits.maxIndex.rawValue else { return nil }
            starts.append(RunStart(number: number, kind: kind))
        }
        let isValid = 1...maxCount ~= starts.count && starts.map(\.number).isStrictlyAscending
        return isValid && buffer.readableBytes == 0 ? starts : nil
    }
}

/// Decodes a record of exactly two big-endian numbers, neither of which exceeds the highest index.
private func numberPair(_ bytes: some Collection<UInt8>) -> (UInt64, UInt64)? {
    guard bytes.count == 16, let pair = ByteBuffer(bytes: bytes).getMultipleIntegers(at: 0, as: (UInt64, UInt64).self),
        max(pair.0, pair.1) <= WireLimits.maxIndex.rawValue
    else { return nil }
    return pair
}
