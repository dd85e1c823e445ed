import VikWire

/// Members apply the same entries, so with equal memtables they would all flush at once, and slow every commit.
package enum FlushStagger {
    /// Without a common factor, so that flushes rarely coincide later either.
    private static let percents: [Int] = [100, 93, 87]

    /// How full a member lets its memtable get. No majority of several voters gets the same value.
    package static func percent(for member: MemberID, in configuration: Configuration?) -> Int {
        let rank = configuration?.voters.firstIndex { $0.id == member } ?? 0
        return percents[rank % percents.count]
    }
}
