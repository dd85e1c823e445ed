import Testing
import VikBench

@Suite struct ComparedFigureTests {
    private func isClear(_ earlier: [Double], _ now: [Double], decimals: Int = 1) throws -> Bool? {
        try #require(ComparedFigure("figure", decimals, earlier: earlier, now: now)).isClear
    }

    @Test func differenceIsClearOnlyIfItExceedsBothRanges() throws {
        #expect(try isClear([10, 11], [14, 15]) == true)
        #expect(try isClear([8, 13], [14, 15]) == false)
        #expect(try isClear([10, 11], [12, 17]) == false)
    }

    @Test func differenceBelowTheLastDigitShownIsNotClear() throws {
        #expect(try isClear([15.80, 15.80], [15.82, 15.82]) == false)
        #expect(try isClear([15.84, 15.84], [15.86, 15.86]) == false)
        #expect(try isClear([500.1, 500.1], [500.4, 500.4], decimals: 0) == false)
        #expect(try isClear([3, 3], [4, 4], decimals: 0) == true)
    }

    @Test func singleRunGivesNoVerdict() throws {
        #expect(try isClear([10], [20, 20]) == nil)
    }
}
