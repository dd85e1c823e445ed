import FoundationEssentials
import VikClient

/// What an undo will do, until it is confirmed. The steps wait in a temporary file, since there may be more than fit in
/// memory.
struct UndoPlan {
    static let examplesPerAction: Int = 10

    /// The version to return to.
    var since: UInt64 = 0
    /// The version that was current when the plan was made.
    var index: UInt64 = 0
    private(set) var counts: [UndoAction: Int] = [:]
    private(set) var examples: [UndoAction: [String]] = [:]
    /// The ``UndoStep/line`` of each step; nil if the plan is only shown.
    let file: TemporaryFile?
    private(set) var fileBytes: Int = 0

    init(keepsSteps: Bool) throws(CommandFailure) {
        file = keepsSteps ? try TemporaryFile() : nil
    }

    /// The number of keys to write.
    var writeCount: Int { counts.filter(\.key.writes).values.reduce(0, +) }
    var changedCount: Int { counts[.changed, default: 0] }
    var skipCount: Int { counts.values.reduce(0, +) - writeCount - changedCount }

    /// Counts a key, and stores its step unless the key is skipped.
    ///
    /// - Parameter example: describes the key, if it is among the first few with this action.
    mutating func add(_ step: UndoStep, _ action: UndoAction, example: @autoclosure () -> String)
        throws(CommandFailure)
    {
        counts[action, default: 0] += 1
        if counts[action, default: 0] <= Self.examplesPerAction { examples[action, default: []].append(example()) }
        guard action.writes, let file else { return }
        let line = step.line
        try file.append(line)
        fileBytes += line.count
    }
}
