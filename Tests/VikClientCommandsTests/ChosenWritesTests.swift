import Testing
import VikClient
import VikClientCommands

/// `vikdb undo -versions`.
@Suite struct ChosenWritesTests {
    @Test func listIsNormalizedAndCanBeReadBack() throws {
        let list = try VersionList.parse("9,3-5,6,4,20-18446744073709551615")
        #expect(try "\(list)" == "3-6,9,20-18446744073709551615" && VersionList.parse("\(list)") == list)
        #expect((1...21).filter(list.contains) == [3, 4, 5, 6, 9, 20, 21])
    }

    @Test(arguments: ["", "0", "5-3", "1,", "-4", "4-", "1-2-3", "15m"]) func invalidListIsRejected(text: String) {
        #expect(throws: (any Error).self) { try VersionList.parse(text) }
    }

    /// Over every choice of six versions, and every choice of those that have written the key.
    @Test func keyReturnsPastItsLastChosenWritesAndPastNoOther() {
        func members(_ mask: Int) -> [UInt64] { (1...6).filter { mask >> ($0 - 1) & 1 == 1 } }
        for (chosen, writes) in (1..<64).flatMap({ mask in (0..<64).map { (members(mask), members($0)) } }) {
            var result = ChosenWrites(VersionList(chosen))
            let last = chosen[chosen.count - 1]
            // A key before it must leave no trace.
            for index in [last, last - 1] where index >= chosen[0] { result.note(writeOf: "a", at: index) }
            for index in writes.reversed() where (chosen[0]...last).contains(index) {
                result.note(writeOf: "k", at: index)
            }
            if writes.contains(where: { $0 > last }) { result.noteLaterChange(of: "k") }
            let series = Array(writes.reversed().prefix(while: chosen.contains).reversed())
            switch result.fates["k"] {
            case nil: #expect(!writes.contains(where: chosen.contains))
            case .changed: #expect(series.isEmpty && writes.contains(where: chosen.contains))
            case .returns(let version): #expect(!series.isEmpty && writes.filter { $0 > version } == series)
            }
        }
    }
}
