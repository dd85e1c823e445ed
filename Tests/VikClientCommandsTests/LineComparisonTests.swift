import Testing
import VikClientCommands
import VikTestSupport
import VikWire

/// The comparison behind `vikdb diff`.
@Suite struct LineComparisonTests {
    private typealias Lines = [[UInt8]]

    /// Few distinct lines make many ways to match them.
    private func randomLines(_ random: inout SplitMix64) -> Lines {
        (0..<Int.random(in: 0...20, using: &random)).map { _ in [UInt8.random(in: 0...4, using: &random)] }
    }

    private func lines(_ lines: Lines, without positions: Set<Int>) -> Lines {
        lines.indices.filter { !positions.contains($0) }.map { lines[$0] }
    }

    /// The length of the longest common subsequence, by dynamic programming.
    private func mostSharedLines(_ old: Lines, _ new: Lines) -> Int {
        var previous = [Int](repeating: 0, count: new.count + 1)
        for line in old {
            var row = [0]
            for position in new.indices {
                let isShared = line == new[position]
                row.append(isShared ? previous[position] + 1 : max(previous[position + 1], row[position]))
            }
            previous = row
        }
        return previous[new.count]
    }

    @Test func changesTurnOneTextIntoTheOtherAndAreAsFewAsPossible() throws {
        for seed in Seeds.list(500) {
            var random = SplitMix64(seed: seed)
            let old = randomLines(&random)
            let new = randomLines(&random)
            let comparison = LineComparison(from: old, to: new)
            let kept = lines(old, without: comparison.removed)
            try #require(kept == lines(new, without: comparison.inserted), "VIK_SEED=\(seed)")
            try #require(kept.count == mostSharedLines(old, new), "VIK_SEED=\(seed)")
        }
    }
}
