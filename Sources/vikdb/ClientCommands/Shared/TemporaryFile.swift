import FoundationEssentials
import Glibc
import VikPlatform

/// An unnamed file in `TMPDIR`, deleted when its last user closes it.
final class TemporaryFile {
    private static let directory: String = TemporaryStorage.defaultDirectory

    private let file: UnsafeMutablePointer<FILE>

    init() throws(CommandFailure) {
        let descriptor: Int32
        do throws(SystemCallFailure) {
            descriptor = try TemporaryStorage.createUnnamedFile(in: Self.directory)
        } catch {
            throw Self.failure(error.code)
        }
        guard let file = fdopen(descriptor, "w+") else { throw Self.failure(errno) }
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

    private static func failure(_ code: Int32) -> CommandFailure {
        CommandFailure(
            "a temporary file in \(directory): \(errorText(code)); set TMPDIR to another directory", status: EX_IOERR)
    }

    var descriptor: Int32 { fileno(file) }

    func append(_ bytes: Data) throws(CommandFailure) {
        let written = bytes.withUnsafeBytes { fwrite($0.baseAddress, 1, $0.count, file) }
        guard written == bytes.count else { throw Self.failure(errno) }
    }

    /// To be called between writing and reading.
    func rewind() throws(CommandFailure) {
        guard fflush(file) == 0 else { throw Self.failure(errno) }
        Glibc.rewind(file)
    }

    /// The next bytes; nil at the end of the file.
    func read(upTo maxBytes: Int) throws(CommandFailure) -> Data? {
        var bytes = Data(count: maxBytes)
        let count = bytes.withUnsafeMutableBytes { fread($0.baseAddress, 1, maxBytes, file) }
        guard ferror(file) == 0 else { throw Self.failure(errno) }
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
