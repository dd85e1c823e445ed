import FoundationEssentials
import Glibc
import VikDB

/// An unnamed file in `TMPDIR`, deleted when its last user closes it.
final class TemporaryFile {
    private static let directory =
        getenv("TMPDIR").map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"

    private let file: UnsafeMutablePointer<FILE>

    init() throws(CommandFailure) {
        var path = Array("\(Self.directory)/vikdb-XXXXXX".utf8CString)
        let descriptor = mkstemp(&path)
        guard descriptor >= 0, unlink(path) == 0, let file = fdopen(descriptor, "w+") else { throw Self.failure() }
        self.file = file
    }

    /// Creates a file with `content`, ready to be read from the start.
    convenience init(_ content: Data) throws(CommandFailure) {
        try self.init()
        try append(content)
        try rewind()
    }

    deinit {
        fclose(file)
    }

    private static func failure() -> CommandFailure {
        CommandFailure(
            "a temporary file in \(directory): \(errorText(errno)); set TMPDIR to another directory", status: EX_IOERR)
    }

    var descriptor: Int32 { fileno(file) }

    func append(_ bytes: Data) throws(CommandFailure) {
        guard bytes.withUnsafeBytes({ fwrite($0.baseAddress, 1, $0.count, file) }) == bytes.count else {
            throw Self.failure()
        }
    }

    /// To be called between writing and reading.
    func rewind() throws(CommandFailure) {
        guard fflush(file) == 0 else { throw Self.failure() }
        Glibc.rewind(file)
    }

    /// The next bytes; nil at the end of the file.
    func read(upTo maxBytes: Int) throws(CommandFailure) -> Data? {
        var bytes = Data(count: maxBytes)
        let count = bytes.withUnsafeMutableBytes { fread($0.baseAddress, 1, maxBytes, file) }
        guard ferror(file) == 0 else { throw Self.failure() }
        return count > 0 ? bytes.prefix(count) : nil
    }

    func line() -> Data? { file.nextLine() }
}

extension UnsafeMutablePointer<FILE> {
    /// The next line, including its newline; nil at the end of the file.
    func nextLine() -> Data? {
        var line: UnsafeMutablePointer<CChar>?
        var capacity = 0
        defer { free(line) }
        let count = getline(&line, &capacity, self)
        return count > 0 ? line.map { Data(bytes: $0, count: count) } : nil
    }
}
