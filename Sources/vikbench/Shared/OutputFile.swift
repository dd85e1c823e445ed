import FoundationEssentials
import Glibc
import VikDB
import VikPlatform

/// Where a report goes: a file named by a flag, or a standard stream.
struct OutputFile: Sendable {
    private enum Destination {
        case path(String)
        case stream(Int32)
    }

    private let destination: Destination
    /// For messages.
    private let name: String

    static let standardOutput = OutputFile(.stream(STDOUT_FILENO), name: "standard output")

    private init(_ destination: Destination, name: String) {
        self.destination = destination
        self.name = name
    }

    /// Checks the path now, so that a bad one does not waste a whole run, but changes nothing before ``write(_:)``.
    ///
    /// - Parameter path: `-` for standard output.
    init(_ flag: String, path: String) throws {
        guard path != "-" else {
            self = .standardOutput
            return
        }
        self.init(.path(path), name: "\(flag) \(path)")
        if let code = Self.obstacle(at: path) { throw failure(code) }
    }

    /// Where the text report goes: standard output, unless one of `files` does.
    static func forText(beside files: [OutputFile?]) -> OutputFile {
        let isTaken = files.contains { if case .stream = $0?.destination { true } else { false } }
        return isTaken ? OutputFile(.stream(STDERR_FILENO), name: "standard error") : .standardOutput
    }

    func write(_ text: String) throws {
        switch destination {
        case .stream(let descriptor): try write(text, to: descriptor)
        case .path(let path):
            let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o666)
            guard descriptor >= 0 else { throw failure(errno) }
            let written = Result { try write(text, to: descriptor) }
            guard close(descriptor) == 0 else { throw failure(errno) }
            try written.get()
        }
    }

    func write(json report: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try write(String(decoding: encoder.encode(report), as: UTF8.self) + "\n")
    }

    private func write(_ text: String, to descriptor: Int32) throws {
        if let code = Array(text.utf8).withUnsafeBytes({ writeAll($0, to: descriptor) }) { throw failure(code) }
    }

    /// The error that writing to `path` would cause. It opens no existing file, which would end a pipe's reader.
    private static func obstacle(at path: String) -> Int32? {
        var status = stat()
        if stat(path, &status) == 0 {
            if status.st_mode & S_IFMT == S_IFDIR { return EISDIR }
            return access(path, W_OK) == 0 ? nil : errno
        }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        // A link to a file that does not exist yet is left to the write.
        guard descriptor >= 0 else { return errno == EEXIST ? nil : errno }
        close(descriptor)
        unlink(path)
        return nil
    }

    private func failure(_ code: Int32) -> BenchmarkError {
        BenchmarkError("cannot write \(name): \(errorText(code))")
    }
}
