import FoundationEssentials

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
    enum Event: Codable {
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
