import VikNode
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// The clients that overload the cluster. Their keys precede "k", from where other clients delete ranges.
extension AvailabilityWorkload {
    enum Load: CaseIterable {
        case largeValues
        /// Short requests, each of which rewrites a large value.
        case touches
        /// Batches with a TTL, which look up keys that are not in memory and later expire.
        case coldBatches
        /// Many clients with values of medium size, and one with a much larger value.
        case mixedSizes
        /// Commands that may revoke a token, each of which holds up all later writes.
        case tokenChanges

        init(seed: UInt64) { self = Self.allCases[Int(UInt32(truncatingIfNeeded: seed)) % Self.allCases.count] }
    }

    private static let coldKeys: UInt64 = 3_000
    private static let batchKeys: Int = 250

    func start(_ load: Load) {
        switch load {
        case .largeValues:
            repeatOn(pick(4, 24)) { [self] in put("bulk\(simulation.draw(0...39))", bytes: Self.bulkBytes) }
        case .touches:
            prepare(8) { [self] in put("file\($0)", bytes: Self.bulkBytes) }
            repeatOn(pick(8, 24)) { [self] in
                let key = Array("file\(simulation.draw(0...7))".utf8)
                return (
                    .transaction(Transaction(then: [.touch(key: key, ttl: .seconds(9), version: nil)]), nil), nil
                )
            }
        case .coldBatches:
            prepare(Int(Self.coldKeys) / Self.batchKeys) { [self] number in
                batch((0..<Self.batchKeys).map { UInt64(number * Self.batchKeys + $0) }, .unlimited)
            }
            repeatOn(4) { [self] in
                let numbers = (0..<Self.batchKeys).map { _ in simulation.draw(0...Self.coldKeys - 1) }
                return batch(Set(numbers).sorted(), .limited(.seconds(pick(1, 9))))
            }
        case .mixedSizes:
            repeatOn(120) { [self] in put("file\(simulation.draw(0...999))", bytes: 2_000) }
            writeLargest(since: now)
        case .tokenChanges:
            for _ in 0..<4 { changeToken(SimulatedSink()) }
        }
    }

    private func batch(_ numbers: [UInt64], _ lifetime: Lifetime) -> Request {
        let requestID = simulation.clients.makeRequestID()
        let puts: [Transaction.Operation] = numbers.map { number in
            .put(key: Array("cold\(number)".utf8), value: SimulatedValue.bytes("\(requestID)", padding: 200), lifetime)
        }
        return (.transaction(Transaction(then: puts), nil), requestID)
    }

    /// Sends these writes one after another, before the checks begin.
    private func prepare(_ count: Int, _ request: (Int) -> Request) {
        for number in 0..<count {
            var hasEnded = false
            send(request(number), to: healthyNode()) { _ in hasEnded = true }
            simulation.run(within: Self.faultyBound) { hasEnded }
        }
    }

    private func repeatOn(_ connections: Int, _ request: @escaping () -> Request) {
        func write(at node: SimulatedNode) {
            send(request(), to: node) { [self] outcome in
                guard case .written = outcome else { return after(20_000...40_000) { write(at: node) } }
                simulation.coverage[.bulkWrites] += 1
                write(at: node)
            }
        }
        for _ in 0..<connections { write(at: healthyNode()) }
    }

    /// Its fair share is too small for it, but a client that keeps retrying must be served.
    private func writeLargest(since start: UInt64) {
        send(put("archive", bytes: 100_000), to: healthyNode()) { [self] outcome in
            if case .written = outcome { return after(100_000...300_000) { [self] in writeLargest(since: now) } }
            let waited = now - min(now, max(start, healthySince))
            guard waited < 2 * Self.faultyBound / 3 else { return simulation.fail("a large write is never admitted") }
            after(20_000...40_000) { [self] in writeLargest(since: start) }
        }
    }

    private func changeToken(_ client: SimulatedSink) {
        guard simulation.clients.isIssuing else { return }
        func awaitReply() {
            guard simulation.clients.isIssuing else { return }
            guard let reply = client.replies.takeAll().first else { return after(1_000...2_000, awaitReply) }
            if case .written = reply.outcome { simulation.coverage[.tokenChangesBesideLeases] += 1 }
            changeToken(client)
        }
        let process = simulation.nodes[simulation.leaderPosition ?? 0].process!
        let input = NodeInput.request(.write(Proposal(TokenCommand.delete(name: "app")), client.sink.caller(1)))
        simulation.at(process, after: 0) { [self] in simulation.arrive(input, at: process) }
        after(1_000...2_000, awaitReply)
    }
}
