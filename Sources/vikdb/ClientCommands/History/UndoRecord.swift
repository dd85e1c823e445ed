import FoundationEssentials
import Glibc
import VikPlatform

/// The file from which an undo can be finished or taken back, whatever has happened to history (invariant 52).
///
/// It has a header line, a line for each step, and then the ``UndoJournal``. The steps are durable before the first
/// write is sent, and so is each `sending` event before its writes are. Results may be lost in a crash, which leaves
/// their steps uncertain.
final class UndoRecord {
    struct Header: Codable {
        static let currentFormat: Int = 1

        var format: Int = currentFormat
        /// Nil if the cluster did not reveal its id.
        let cluster: String?
        /// The version to return to.
        let since: UInt64
        /// The version that was current when the plan was made.
        let index: UInt64
        /// The number of steps.
        let steps: Int
        /// The size of all their lines, after which the journal begins.
        let bytes: Int
    }

    enum Access {
        /// Only the journal is wanted, even if another process is adding to it.
        case reading
        /// The file is locked until the record is released.
        case exclusive
    }

    /// A header is far shorter. The limit keeps a file that is no record from being read whole.
    private static let maxHeaderBytes: Int = 1_024
    private static let copyChunkBytes: Int = 1 << 20

    let path: String
    let header: Header
    private(set) var journal: UndoJournal
    private let file: UnsafeMutablePointer<FILE>
    private let firstStepOffset: Int
    /// Where the next event is written.
    private var endOffset: Int

    /// Writes a plan to a new file, and makes it durable.
    static func create(at path: String, _ plan: UndoPlan, cluster: String?) throws(CommandFailure) -> UndoRecord {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw failure(path) }
        defer { close(descriptor) }
        do throws(CommandFailure) {
            let header = Header(
                cluster: cluster, since: plan.since, index: plan.index, steps: plan.writeCount, bytes: plan.fileBytes)
            var offset = try write(line(of: header), to: descriptor, at: 0, path)
            try plan.file?.rewind()
            while let chunk = try plan.file?.read(upTo: copyChunkBytes) {
                offset = try write(chunk, to: descriptor, at: offset, path)
            }
            guard fsync(descriptor) == 0 else { throw failure(path) }
            return try UndoRecord(path, .exclusive)
        } catch {
            unlink(path)
            throw error
        }
    }

    init(_ path: String, _ access: Access) throws(CommandFailure) {
        // "e" closes the file in any program that this one starts.
        let mode = access == .reading ? "re" : "r+e"
        guard let file = fopen(path, mode) else {
            guard errno == ENOENT else { throw Self.failure(path) }
            throw CommandFailure(
                "there is no record \(path); records stay on the machine of their undo for "
                    + "\(UndoDirectory.retentionDays) days", status: EX_NOINPUT)
        }
        do throws(CommandFailure) {
            if access == .exclusive { try Self.lock(file, path) }
            header = try Self.readHeader(from: file, path)
        } catch {
            fclose(file)
            throw error
        }
        self.path = path
        self.file = file
        firstStepOffset = ftell(file)
        endOffset = firstStepOffset + header.bytes
        journal = UndoJournal(stepCount: header.steps)
        readJournal()
        if access == .exclusive {
            // A crash may have left part of a line, which must go before new events are appended.
            guard ftruncate(fileno(file), endOffset) == 0 else { throw Self.failure(path) }
        }
        rewindSteps()
    }

    deinit {
        fclose(file)
    }

    /// Nil unless the file is a record. It does not read the journal.
    static func header(at path: String) -> Header? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        return try? readHeader(from: file, path)
    }

    /// Fails only if another process holds the lock. A file system without locks is no reason to do without the undo.
    private static func lock(_ file: UnsafeMutablePointer<FILE>, _ path: String) throws(CommandFailure) {
        let result = flock(fileno(file), LOCK_EX | LOCK_NB)
        if result != 0, errno == EWOULDBLOCK {
            throw CommandFailure("another vikdb undo is using \(path)", status: ClusterStatus.rejected)
        }
    }

    /// Reads the first line, and leaves the file at the first step.
    private static func readHeader(from file: UnsafeMutablePointer<FILE>, _ path: String) throws(CommandFailure)
        -> Header
    {
        var line = [CChar](repeating: 0, count: maxHeaderBytes)
        guard fgets(&line, Int32(line.count), file) != nil else { throw damaged(path) }
        let text = Data(bytes: line, count: strlen(line))
        guard let header = try? JSONDecoder().decode(Header.self, from: text) else { throw damaged(path) }
        guard header.format == Header.currentFormat else { throw damaged(path) }

        // The counts are used as an offset and to allocate memory, so they must fit the file.
        var status = stat()
        guard fstat(fileno(file), &status) == 0 else { throw damaged(path) }
        let remainingBytes: Int = status.st_size - ftell(file)
        guard header.bytes >= 0, header.bytes <= remainingBytes else { throw damaged(path) }
        guard header.steps >= 0, header.steps <= header.bytes else { throw damaged(path) }
        return header
    }

    /// Applies the events after the steps, up to the first line that is incomplete or invalid.
    private func readJournal() {
        fseek(file, endOffset, SEEK_SET)
        while let line = file.nextLine() {
            guard line.last == UInt8(ascii: "\n") else { return }
            guard let event = UndoJournal.Event(line: line) else { return }
            let isValid = journal.apply(event)
            guard isValid else { return }
            endOffset += line.count
        }
    }

    /// The record of the undo that takes this one back; nil unless that may have written something.
    var reversal: UndoRecord? {
        guard let path = journal.revertedBy, let record = try? UndoRecord(path, .reading) else { return nil }
        return record.journal.mayHaveWritten ? record : nil
    }

    /// Whether the undo stopped halfway, and nobody has finished it or begun to take it back.
    var isInterrupted: Bool { !journal.isFinished && journal.mayHaveWritten && reversal == nil }

    // MARK: Steps

    func rewindSteps() { fseek(file, firstStepOffset, SEEK_SET) }

    /// Reads the next step. Call ``rewindSteps()`` first, and then this at most `header.steps` times.
    func nextStep() throws(CommandFailure) -> UndoStep {
        guard let step = file.nextLine().flatMap(UndoStep.init(line:)) else { throw Self.damaged(path) }
        return step
    }

    // MARK: The journal

    /// Adds an event, which must name only open steps. It is durable after ``sync()``.
    func append(_ event: UndoJournal.Event) throws(CommandFailure) {
        let isValid = journal.apply(event)
        precondition(isValid, "a step has only one result")
        endOffset = try Self.write(Self.line(of: event), to: fileno(file), at: endOffset, path)
    }

    func sync() throws(CommandFailure) {
        guard fdatasync(fileno(file)) == 0 else { throw Self.failure(path) }
    }

    func remove() { unlink(path) }

    // MARK: Writing

    private static func line(of value: some Encodable) throws(CommandFailure) -> Data {
        do {
            return try JSONEncoder().encode(value) + [UInt8(ascii: "\n")]
        } catch {
            throw CommandFailure(error)
        }
    }

    /// Writes all the bytes, even if that takes several calls.
    ///
    /// - Returns: the offset after the bytes.
    private static func write(_ bytes: Data, to descriptor: Int32, at offset: Int, _ path: String)
        throws(CommandFailure) -> Int
    {
        guard bytes.withUnsafeBytes({ writeAll($0, to: descriptor, at: offset) }) == nil else { throw failure(path) }
        return offset + bytes.count
    }

    private static func failure(_ path: String) -> CommandFailure {
        CommandFailure("\(path): \(errorText(errno))", status: EX_IOERR)
    }

    private static func damaged(_ path: String) -> CommandFailure {
        CommandFailure("\(path) is not the record of an undo, or is damaged", status: EX_DATAERR)
    }
}
