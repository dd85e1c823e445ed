import NIOCore
import Testing
import VikBench

@Suite struct RunRecordTests {
    private let put = Operation.put(Ledger(keys: 1, Workload(valueSize: 6, seed: 1, folder: nil)).write(to: 0))
    private let get = Operation.get(key: 0, node: nil)

    @Test func eachSecondHasItsOwnFiguresEvenIfNothingHappenedInIt() {
        var record = RunRecord()
        record.addSuccess(of: put, latency: .microseconds(200), at: .milliseconds(1))
        record.addSuccess(of: get, latency: .microseconds(30), at: .milliseconds(999))
        record.addFailure(AttemptFailure(.transient, cause: "down"), of: put, at: .seconds(1))
        record.addSuccess(of: put, latency: .microseconds(100), at: .seconds(3))
        record.addSuccess(of: put, latency: .microseconds(50), at: .milliseconds(3_500))
        #expect(record.seconds.map(\.second) == [0, 1, 2, 3])
        #expect(record.seconds.map(\.commits) == [1, 0, 0, 2])
        #expect(record.seconds.map(\.p99) == [200, nil, nil, 100])
        #expect(record.seconds.map(\.getP99) == [30, nil, nil, nil])
        #expect(record.seconds.map(\.failedAttempts) == [0, 1, 0, 0])
    }

    @Test func latencyOfHoursIsRecorded() throws {
        var record = RunRecord()
        record.addSuccess(of: put, latency: .hours(2), at: .zero)
        #expect(7_200e6...7_300e6 ~= (try #require(record.seconds[0].p99)))
    }

    @Test func failedGetsCountByCauseButNotAsPuts() {
        var record = RunRecord()
        record.addFailure(AttemptFailure(.transient, cause: "refused"), of: put, at: .zero)
        record.addFailure(AttemptFailure(.unknown, cause: "reset"), of: put, at: .zero)
        record.addFailure(AttemptFailure(.unknown, cause: "reset"), of: get, at: .zero)
        #expect(record.notApplied == 1 && record.unknown == 1)
        #expect(record.failures.text == "3 failed attempts (reset: 2; refused: 1)")
    }

    @Test func numberOfCausesIsLimitedWithoutLosingAFailure() {
        var counts = FailureCounts()
        for cause in 0..<100 { counts.add("\(cause)") }
        counts.add("0")
        #expect(counts.byCause.count == 13)
        #expect(counts.byCause["0"] == 2 && counts.byCause["other causes"] == 88)
    }
}
