import Testing
import VikGateway
import VikPlatform
import VikService
import VikTestSupport
import VikWire

/// Compares the slots with a model in which connections and requests have numbers that are never reused.
@Suite struct ConnectionSlotsTests {
    private struct Request {
        let id: UInt64
        let connection: Int
        /// Nil unless the node may drop it.
        let submission: GatewayInstant?
        var isAwaited = true
        var isAbandoned = false
    }

    private struct Model {
        var slots = ConnectionSlots<Int>()
        var slotOfConnection: [Int: Int] = [:]
        /// The requests to which the node has not replied.
        var pending: [Request] = []
        var finishedIDs: [UInt64] = []
        var lastConnection = 0
        var now = GatewayInstant.start

        func awaitedRequest(of connection: Int) -> Int? {
            pending.firstIndex { $0.connection == connection && $0.isAwaited }
        }

        mutating func connect() throws {
            let slot = try #require(slots.nextSlot)
            try #require(!slotOfConnection.values.contains(slot))
            lastConnection += 1
            slots.insert(lastConnection)
            slotOfConnection[lastConnection] = slot
        }

        mutating func begin(on connection: Int, slot: Int, mayBeDropped: Bool) {
            guard awaitedRequest(of: connection) == nil else { return }
            let id = slots.beginRequest(slot: slot)
            if mayBeDropped { slots.noteSubmission(slot: slot, at: now) }
            pending.append(Request(id: id, connection: connection, submission: mayBeDropped ? now : nil))
        }

        mutating func closeInput(of connection: Int, slot: Int) {
            slots.noteInputClosed(slot: slot, at: now)
            guard let index = awaitedRequest(of: connection), let submission = pending[index].submission else { return }
            if now >= submission + .milliseconds(300) { pending[index].isAbandoned = true }
        }

        mutating func stopAwaiting(on connection: Int) {
            guard let index = awaitedRequest(of: connection) else { return }
            pending[index].isAwaited = false
            pending[index].isAbandoned = pending[index].submission != nil
        }

        mutating func reply(to index: Int) {
            let request = pending.remove(at: index)
            let receiver = slots.finishRequest(request.id).flatMap { slots[$0] }
            #expect(receiver == (request.isAwaited ? request.connection : nil))
            finishedIDs.append(request.id)
        }

        mutating func step(_ random: inout SplitMix64) throws {
            if slotOfConnection.isEmpty { try connect() }
            let connection = try #require(slotOfConnection.keys.sorted().randomElement(using: &random))
            let slot = try #require(slotOfConnection[connection])
            switch Int.random(in: 0..<10, using: &random) {
            case 0 where slotOfConnection.count < 4: try connect()
            case 1:
                slots.remove(slot: slot)
                slotOfConnection[connection] = nil
                stopAwaiting(on: connection)
            case 2:
                slots.cancelRequest(slot: slot)
                stopAwaiting(on: connection)
            case 3: closeInput(of: connection, slot: slot)
            case 4, 5: if let index = pending.indices.randomElement(using: &random) { reply(to: index) }
            case 6:
                // A resent write gets a second reply from its timeout.
                let slot = finishedIDs.randomElement(using: &random).flatMap { slots.finishRequest($0) }
                #expect(slot == nil)
            case 7: now += .milliseconds(200)
            default: begin(on: connection, slot: slot, mayBeDropped: .random(using: &random))
            }
        }
    }

    @Test(arguments: Seeds.list(10)) func replyReachesOnlyTheRequestThatAwaitsIt(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var model = Model()
        for _ in 0..<1_000 {
            try model.step(&random)
            let abandoned = model.pending.filter(\.isAbandoned)
            try #require(model.slots.connectionCount == model.slotOfConnection.count)
            try #require(model.slots.abandoned.count == abandoned.count)
            try #require(abandoned.allSatisfy { model.slots.abandoned.contains($0.id) })
        }
    }
}
