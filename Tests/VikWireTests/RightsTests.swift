import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct RightsTests {
    private static let alphabet: [UInt8] = [0, 1, 254, 255]

    /// Compares with every key of up to three bytes, which is enough for bounds and prefixes of up to two.
    @Test func aRangeIsCoveredOnlyIfEveryKeyInItIs() {
        var random = Seeds.announced()
        let letters: [UInt8] = [0, 1, 2, 253, 254, 255]
        let short = letters.map { [$0] }
        let pairs = short.flatMap { key in letters.map { key + [$0] } }
        let keys = [[]] + short + pairs + pairs.flatMap { key in letters.map { key + [$0] } }
        func bytes(_ least: Int) -> [UInt8] {
            (0..<Int.random(in: least...2, using: &random)).map { _ in Self.alphabet.randomElement(using: &random)! }
        }
        for _ in 0..<2_000 {
            let prefixes = (0..<Int.random(in: 0...5, using: &random)).map { _ in bytes(1) }
            let set = Rights(prefixes.map(Right.read)).readable
            let range = KeyRange(start: bytes(0), end: bytes(0))
            let isAllowed = { (key: [UInt8]) in prefixes.contains(where: key.starts(with:)) }
            let inside = keys.filter {
                !$0.lexicographicallyPrecedes(range.start)
                    && (range.end.isEmpty || $0.lexicographicallyPrecedes(range.end))
            }
            #expect(set.covers(range) == inside.allSatisfy(isAllowed), "\(prefixes) \(range)")
            #expect(set.contains(range.start) == isAllowed(range.start), "\(prefixes) \(range)")
        }
    }

    @Test(arguments: [
        (".vikdb/waiters/6:jobs/a/00012", true), (".vikdb/waiters/6:jobs/a/", true),
        (".vikdb/waiters/4:jobs/a/1", false),
        (".vikdb/waiters/6:jobs/a", false), (".vikdb/waiters/6:mail/a/1", false), (".vikdb/waiters/99:jobs/a/1", false),
        (".vikdb/waiters/:jobs/", false), (".vikdb/waiters/-1:jobs/", false), (".vikdb/waiters/", false),
    ])
    func aLocksQueueBelongsToItsKey(key: String, isAllowed: Bool) {
        let set = Rights([.write(Array("jobs/".utf8))]).writable
        let key = Array(key.utf8)
        #expect(set.contains(key) == isAllowed)
        #expect(set.covers(KeyRange(prefix: key)) == isAllowed)
        #expect(!set.covers(KeyRange(start: key, end: Array(".vikdb/waiters0".utf8))))
    }
}
