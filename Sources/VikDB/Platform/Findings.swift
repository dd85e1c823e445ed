/// The results of checking one kind of file.
package struct Findings: Sendable {
    /// Maximum number of problems, and of notes, that are kept. A disk that returns garbage could yield millions.
    private static let maxKept = 50

    /// The kind of file, such as `log segments`.
    package let subject: String
    /// What the files contain, as far as they could be read.
    package var summary = ""
    /// Problems that would keep a node from starting, or from serving some reads.
    package private(set) var problems: [StorageError] = []
    /// The number of problems that were not kept.
    package private(set) var moreProblems = 0
    /// Harmless anomalies.
    package private(set) var notes: [String] = []
    /// The number of notes that were not kept.
    package private(set) var moreNotes = 0

    package init(_ subject: String) {
        self.subject = subject
    }

    package var isOK: Bool { problems.isEmpty }

    package mutating func add(_ problem: StorageError) {
        // Several steps may fail for the same reason.
        if problems.contains(problem) { return }
        if problems.count < Self.maxKept { problems.append(problem) } else { moreProblems += 1 }
    }

    package mutating func note(_ text: String) {
        if notes.count < Self.maxKept { notes.append(text) } else { moreNotes += 1 }
    }

    /// The result of `step`, or nil if it throws; the error becomes a problem.
    @discardableResult
    package mutating func attempt<Result>(_ step: () throws(StorageError) -> Result) -> Result? {
        do throws(StorageError) {
            return try step()
        } catch {
            add(error)
            return nil
        }
    }
}

/// Counts the bytes that a check has read, and reports its progress in percent.
package final class InspectionProgress {
    private let total: UInt64
    private var done: UInt64 = 0
    private let report: (_ percent: Int) -> Void
    private var reported = 0

    /// - Parameters:
    ///   - total: The size of all files to be checked, in bytes.
    ///   - report: Called with each new percentage, on the thread of the check.
    package init(total: UInt64, report: @escaping (_ percent: Int) -> Void) {
        self.total = total
        self.report = report
    }

    package func add(_ bytes: UInt64) {
        done += bytes
        let percent = total == 0 ? 100 : Int(min(done, total) * 100 / total)
        guard percent > reported else { return }
        reported = percent
        report(percent)
    }
}
