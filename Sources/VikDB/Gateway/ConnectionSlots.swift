import VikPlatform
import VikService

/// The connections of one event loop, each in a numbered slot, and the ids of their requests to the node.
///
/// A request id is a slot and that slot's generation. The generation changes with each request, with its reply, and
/// when the request is cancelled or the connection closes. So a reply that comes too late finds another generation, and
/// never reaches the next request or the slot's next connection.
package struct ConnectionSlots<Connection> {
    private struct Slot {
        var connection: Connection?
        var generation: UInt64 = 0
        /// The generation at the last ``ConnectionSlots/takeActivity(slot:)``.
        var reportedGeneration: UInt64 = 0
        var request: Request = .none
    }

    /// The state of a slot's read or write, as far as the node can drop it.
    private enum Request {
        case none
        /// The node has had it since this tick.
        case submitted(at: GatewayInstant)
        /// It is among the ``AbandonedRequests``, although its reply is still sent.
        case abandoned
    }

    /// The low bits of a request id hold the slot, and the others its generation.
    private static var slotBits: UInt64 { 24 }

    /// The requests that the node need not serve any more. Each stays until its reply arrives.
    package let abandoned = AbandonedRequests()
    private var slots: [Slot] = []
    private var freeSlots: [Int] = []

    package init() {}

    // MARK: Connections

    package var connectionCount: Int { slots.count - freeSlots.count }

    /// All slots, including the free ones.
    package var indices: Range<Int> { slots.indices }

    /// The slot that the next ``insert(_:)`` uses; nil if all are taken.
    package var nextSlot: Int? { freeSlots.last ?? (slots.count < 1 << Self.slotBits ? slots.count : nil) }

    /// Nil if the slot is free.
    package subscript(slot: Int) -> Connection? {
        get { slots[slot].connection }
        _modify { yield &slots[slot].connection }
    }

    package mutating func insert(_ connection: Connection) {
        if let slot = freeSlots.popLast() {
            slots[slot].connection = connection
        } else {
            slots.append(Slot(connection: connection))
        }
    }

    /// Frees a slot, and cancels its request.
    package mutating func remove(slot: Int) {
        cancelRequest(slot: slot)
        slots[slot].connection = nil
        freeSlots.append(slot)
    }

    /// Whether a request on this slot has begun or ended since the last call.
    package mutating func takeActivity(slot: Int) -> Bool {
        defer { slots[slot].reportedGeneration = slots[slot].generation }
        return slots[slot].generation != slots[slot].reportedGeneration
    }

    // MARK: Requests

    /// Returns the id of a new request, and invalidates the slot's earlier ids.
    package mutating func beginRequest(slot: Int) -> UInt64 {
        slots[slot].generation += 1
        return requestID(slot: slot)
    }

    /// The slot's request is a read or write that the node may drop if its client leaves.
    package mutating func noteSubmission(slot: Int, at tick: GatewayInstant) {
        slots[slot].request = .submitted(at: tick)
    }

    /// The slot's client has closed its side of the connection.
    package mutating func noteInputClosed(slot: Int, at now: GatewayInstant) {
        guard case .submitted(let tick) = slots[slot].request else { return }
        guard ClientPresence.hasLeftQueue(since: tick, closingAt: now) else { return }
        abandoned.insert(requestID(slot: slot))
        slots[slot].request = .abandoned
    }

    /// Drops any future reply to the slot's request.
    package mutating func cancelRequest(slot: Int) {
        if case .submitted = slots[slot].request { abandoned.insert(requestID(slot: slot)) }
        slots[slot].request = .none
        slots[slot].generation += 1
    }

    /// Uses up a request id, because its reply has arrived.
    ///
    /// - Returns: the slot that waits for this reply; nil if none does any more.
    package mutating func finishRequest(_ requestID: UInt64) -> Int? {
        guard let slot = slot(of: requestID) else {
            abandoned.remove(requestID)
            return nil
        }
        if case .abandoned = slots[slot].request { abandoned.remove(requestID) }
        slots[slot].request = .none
        slots[slot].generation += 1
        return slot
    }

    /// Nil if the request with this id is no longer in progress.
    package func slot(of requestID: UInt64) -> Int? {
        let slot = Int(requestID & (1 << Self.slotBits - 1))
        return slots[slot].generation == requestID >> Self.slotBits ? slot : nil
    }

    private func requestID(slot: Int) -> UInt64 { slots[slot].generation << Self.slotBits | UInt64(slot) }
}
