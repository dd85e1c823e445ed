import FoundationEssentials
import VikClient

/// What an undo does to one key.
enum UndoAction: String, CaseIterable {
    /// The key was deleted.
    case restore
    /// It was overwritten.
    case revert
    /// It was created.
    case delete
    /// No lock or session may come back, and no live one may be removed.
    case skip

    private static let lockQueues = Data(".vikdb/waiters/".utf8)

    init(_ difference: VikClient.Difference) {
        if difference.after.expires || difference.before?.expires == true
            || difference.key.data.starts(with: Self.lockQueues)
        {
            self = .skip
        } else {
            self = difference.before == nil ? .delete : difference.after.value == nil ? .restore : .revert
        }
    }
}

/// One write of an undo.
struct UndoStep: Sendable {
    let key: VikBytes
    /// Nil to delete the key.
    let value: VikBytes?
    /// The version that the key must still have; 0 if it must not exist.
    let version: UInt64

    var action: UndoAction { value == nil ? .delete : version == 0 ? .restore : .revert }
}

/// What an undo will do. The earlier values wait in a file: there may be more than fit in memory, and the undo's own
/// writes can push them out of history.
struct UndoPlan {
    private static let examplesPerAction: Int = 10
    private static let stepsPerRead: Int = 2_048
    private static let bytesPerRead: Int = 4 << 20
    private static let separator = UInt8(ascii: " ")

    /// The state to return to, and the state that the plan was made for.
    private(set) var (since, index): (UInt64, UInt64) = (0, 0)
    private(set) var counts: [UndoAction: Int] = [:]
    private(set) var examples: [UndoAction: [String]] = [:]
    /// A line for each step: the version, and in Base64 the key and the value, if there is one. Nil for a dry run.
    private let file: TemporaryFile?

    init(isDryRun: Bool) throws(CommandFailure) {
        file = isDryRun ? nil : try TemporaryFile()
    }

    /// The number of keys to write.
    var writeCount: Int { counts.values.reduce(0, +) - counts[.skip, default: 0] }

    mutating func add(_ page: VikClient.HistoryPage<VikClient.Difference>, describe: (VikClient.Revision) -> String)
        throws(CommandFailure)
    {
        (since, index) = (page.since ?? page.index, page.index)
        for difference in page.items {
            let (action, after) = (UndoAction(difference), difference.after)
            counts[action, default: 0] += 1
            if counts[action, default: 0] <= Self.examplesPerAction {
                examples[action, default: []].append(describe(after))
            }
            guard action != .skip, let file else { continue }
            var line = Data("\(after.value == nil ? 0 : after.version)".utf8)
            for case let bytes? in [after.key, difference.before?.value] {
                line.append(Self.separator)
                line.append(bytes.data.base64EncodedData())
            }
            line.append(UInt8(ascii: "\n"))
            try file.append(line)
        }
    }

    /// To be called once, after the last page.
    func finish() throws(CommandFailure) { try file?.rewind() }

    /// Empty after the last step.
    func nextSteps() -> [UndoStep] {
        var (steps, bytes): ([UndoStep], Int) = ([], 0)
        while steps.count < Self.stepsPerRead, bytes < Self.bytesPerRead, let line = file?.line() {
            let fields = line.dropLast().split(separator: Self.separator, omittingEmptySubsequences: false)
            let decoded = fields.dropFirst().compactMap { Data(base64Encoded: Data($0))?.vikBytes }
            guard let version = UInt64(String(decoding: fields[0], as: UTF8.self)), !decoded.isEmpty,
                decoded.count == fields.count - 1
            else { break }
            steps.append(UndoStep(key: decoded[0], value: decoded.dropFirst().first, version: version))
            bytes += line.count
        }
        return steps
    }
}
