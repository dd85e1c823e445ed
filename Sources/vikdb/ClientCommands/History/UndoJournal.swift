import FoundationEssentials
import NIOCore
import VikClient

/// How far an undo has come. Steps are named by their position in its plan. It does no I/O.
struct UndoJournal {
    enum State: Equatable {
        /// Certainly not written.
        case pending
        /// It may have been sent, and no response was recorded.
        case uncertain
        /// The key had changed, and was left alone.
        case conflict
        /// With the version of its transaction; 0 for a delete whose response was lost.
        case written(UInt64)
    }

    /// One line of the journal.
    enum Event: Encodable {
        /// The steps at these positions are about to be sent.
        case sending([Int])
        /// The transaction had no effect, and can be sent again.
        case rejected([Int])
        case conflict([Int])
        case written([Int], version: UInt64)
        /// The undo with this record is about to take this one back.
        case reverted(by: String)
    }

    private(set) var states: [State]
    private(set) var writtenCount: Int = 0
    private(set) var conflictCount: Int = 0
    /// The path of the record of the latest attempt to take this undo back.
    private(set) var revertedBy: String?

    init(stepCount: Int) {
        states = Array(repeating: .pending, count: stepCount)
    }

    var isFinished: Bool { writtenCount + conflictCount == states.count }
    var mayHaveWritten: Bool { writtenCount > 0 || states.contains(.uncertain) }

    /// Whether a step has no final result, and so may still be sent.
    func isOpen(_ position: Int) -> Bool { states[position] == .pending || states[position] == .uncertain }

    /// - Returns: false, without a change, if the event names a step that is not open.
    mutating func apply(_ event: Event) -> Bool {
        switch event {
        case .sending(let positions): return set(positions, to: .uncertain)
        case .rejected(let positions): return set(positions, to: .pending)
        case .conflict(let positions): return set(positions, to: .conflict)
        case .written(let positions, let version): return set(positions, to: .written(version))
        case .reverted(let path):
            revertedBy = path
            return true
        }
    }

    private mutating func set(_ positions: [Int], to state: State) -> Bool {
        guard positions.allSatisfy({ states.indices.contains($0) && isOpen($0) }) else { return false }
        for position in positions { states[position] = state }
        if state == .conflict { conflictCount += positions.count }
        if case .written = state { writtenCount += positions.count }
        return true
    }
}

extension UndoJournal.Event {
    /// Nil unless the line is an encoded event. `JSONDecoder` is too slow, because each undo reads all recent journals.
    init?(line: Data) {
        guard let event = try? EventLine(parsing: ByteBuffer(bytes: line)).event else { return nil }
        self = event
    }
}

/// An object whose only field has the name of the event.
private struct EventLine: ResponseObject {
    struct Details: ResponseObject {
        var positions: [Int]?
        var version: UInt64?
        var path: String?

        mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
            switch name {
            case "_0": positions = try json.array { json throws(VikError) in try json.number() as Int }
            case "version": version = try json.number() as UInt64
            case "by": path = try json.text()
            default: try json.skip()
            }
        }
    }

    private var events: [UndoJournal.Event?] = []

    /// Nil for a damaged line.
    var event: UndoJournal.Event? { events.count == 1 ? events[0] : nil }

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        let details: Details = try json.object()
        let event: UndoJournal.Event?
        switch (name, details.positions, details.version) {
        case ("sending", let positions?, _): event = .sending(positions)
        case ("rejected", let positions?, _): event = .rejected(positions)
        case ("conflict", let positions?, _): event = .conflict(positions)
        case ("written", let positions?, let version?): event = .written(positions, version: version)
        case ("reverted", _, _): event = details.path.map { .reverted(by: $0) }
        default: event = nil
        }
        events.append(event)
    }
}
