import NIOCore
import Testing
import VikBench

/// Which operations the clients issue, and which values their gets may return.
@Suite struct LoadTests {
    private let workload = Workload(valueSize: 9, seed: 1, folder: nil)

    /// A command ends with its value.
    private func value(_ write: WorkloadPut) -> [UInt8] {
        Array(workload.command(write).readableBytesView.suffix(9))
    }

    private func failure(_ kind: AttemptFailure.Kind) -> Outcome {
        .failed(AttemptFailure(kind, cause: "test"))
    }

    @Test func onlyTheLastAcknowledgedValueIsValid() {
        let ledger = Ledger(keys: 2, workload)
        let writes = [0, 0, 1].map(ledger.write)
        for write in writes { ledger.record(.acknowledged, of: write) }
        #expect(writes.map { ledger.fault(in: value($0), of: 0) == nil } == [false, true, false])
        #expect(ledger.fault(in: nil, of: 0) == "key 0 is missing")
        #expect(ledger.fault(in: value(writes[1]).dropLast(), of: 0) == "key 0 has a foreign value")
    }

    @Test(arguments: [(AttemptFailure.Kind.unknown, true), (.transient, false), (.permanent, false)])
    func onlyAnAttemptWithAnUnknownOutcomeMayLandAfterLaterPuts(kind: AttemptFailure.Kind, mayLand: Bool) {
        let ledger = Ledger(keys: 1, workload)
        let retried = ledger.write(to: 0)
        ledger.record(failure(kind), of: retried)
        ledger.record(.acknowledged, of: retried)
        ledger.record(.acknowledged, of: ledger.write(to: 0))
        #expect((ledger.fault(in: value(retried), of: 0) == nil) == mayLand)
    }

    /// Runs three clients in turn against a dictionary.
    ///
    /// - Parameter keepsFirstValues: whether the dictionary acknowledges further puts to a key without storing them.
    private func run(readPercent: Int, keepsFirstValues: Bool = false) -> (load: Load, operations: [Operation]) {
        let load = Load(
            total: 600, readPercent: readPercent, ledger: Ledger(keys: 10, workload),
            keys: KeyCycles(keys: 10, clients: 3, seed: 1))
        var store: [Int: [UInt8]] = [:]
        var operations: [Operation] = []
        while let operation = load.next(client: operations.count % 3) {
            operations.append(operation)
            switch operation {
            case .put(let write):
                if !keepsFirstValues || store[write.key] == nil { store[write.key] = value(write) }
                load.completed(operation, .acknowledged)
            case .get(let key, _): load.completed(operation, .value(store[key]))
            }
        }
        return (load, operations)
    }

    @Test(arguments: [0, 1, 50, 90, 99])
    func getsMakeUpTheirShareAndACorrectStorePassesThem(percent: Int) {
        let (load, operations) = run(readPercent: percent)
        #expect(operations.count == 600)
        #expect(operations.count { if case .get = $0 { true } else { false } } == 6 * percent)
        #expect(load.wrongValues.count == 0)
    }

    @Test func staleGetsAreCounted() {
        #expect(run(readPercent: 50, keepsFirstValues: true).load.wrongValues.count > 200)
    }

    /// The ledger relies on it: nobody writes a key while it is read.
    @Test func clientsShareNoKeyAndTogetherUseAll() {
        let keys = run(readPercent: 50).operations.map { operation in
            switch operation {
            case .put(let write): write.key
            case .get(let key, _): key
            }
        }
        #expect(keys.enumerated().allSatisfy { $0.element % 3 == $0.offset % 3 })
        #expect(Set(keys) == Set(0..<10))
    }

    @Test func keyWhosePutWasAbandonedIsNotRead() throws {
        let load = Load(
            total: 5, readPercent: 99, ledger: Ledger(keys: 1, workload), keys: KeyCycles(keys: 1, clients: 1, seed: 1))
        while let operation = load.next(client: 0) {
            #expect(operation != .get(key: 0, node: nil))
            load.completed(operation, failure(.unknown))
        }
    }
}
