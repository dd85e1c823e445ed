import Glibc
import NIOCore
import VikNetwork
import VikPlatform

/// A file or pipe that a command reads sequentially. Calls block.
package final class InputStream {
    private static let pieceBytes = 1 << 20

    package let path: String
    private let descriptor: Int32

    /// - Parameters:
    ///   - path: `-` for standard input.
    ///   - flag: the flag or operand, if the file may hold a secret that could have been given in its place.
    package init(_ path: String, secretOf flag: String? = nil) throws(CommandFailure) {
        self.path = path == "-" ? "standard input" : path
        descriptor = path == "-" ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            let cause: String = errorText(errno)
            throw CommandFailure("\(flag.map { PrivateFile.label($0, path) } ?? path): \(cause)", status: 2)
        }
    }

    deinit {
        if descriptor != STDIN_FILENO { close(descriptor) }
    }

    /// False for `/dev/stdin` in a pipeline, and for `<(COMMAND)`.
    var isRegularFile: Bool {
        var status = stat()
        return fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    /// Reads to the end. Returns nil if there are more than `limit` bytes.
    package func whole(limit: Int) throws(CommandFailure) -> ByteBuffer? {
        var whole = ByteBuffer()
        while whole.readableBytes <= limit {
            var piece = try next()
            if piece.readableBytes == 0 { return whole }
            whole.writeBuffer(&piece)
        }
        return nil
    }

    /// Reads to the end, as ``SavedText``.
    package func text(limit: Int) throws(CommandFailure) -> String {
        guard let whole = try whole(limit: limit) else { throw CommandFailure("\(path) is too large") }
        let isFile: Bool = descriptor != STDIN_FILENO && isRegularFile
        guard let text = isFile ? SavedText.read(path) : SavedText.decode(utf8: whole.readableBytesView) else {
            throw CommandFailure("\(path): \(SavedText.objection)")
        }
        return text
    }

    /// The next bytes; empty at the end of the input.
    package func next() throws(CommandFailure) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: Self.pieceBytes)
        var code: Int32 = 0
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: Self.pieceBytes) { space in
            while true {
                let count = read(descriptor, space.baseAddress, space.count)
                if count >= 0 { return count }
                guard errno == EINTR else {
                    code = errno
                    return 0
                }
            }
        }
        guard code == 0 else { throw CommandFailure("\(path): \(errorText(code))") }
        return buffer
    }
}

/// An output file, pipe or device. A file appears under its name only once it is complete and durable. Calls block.
package final class OutputStream {
    private let path: String
    private let descriptor: Int32
    /// The directory that the new file will be linked into; nil for a pipe or device.
    private let directory: String?
    /// Whether the file has a temporary name, as it does on a file system without unnamed files.
    private var hasPassingName = false

    /// Linux's O_TMPFILE, which Swift does not import. An unnamed file disappears if the process dies for any reason.
    private static let unnamed: Int32 = 0o20000000 | O_DIRECTORY

    /// Random, to avoid colliding with a file left behind by a killed process.
    private let suffix = ".\(String(UInt64.random(in: .min ... .max), radix: 36))"
    private var passingName: String { path + suffix }

    /// - Parameter path: `-` for standard output. A new file is readable only by its owner. If the path is a symbolic
    ///   link, its target is replaced.
    package init(_ path: String) throws(CommandFailure) {
        var status = stat()
        let exists = path != "-" && stat(path, &status) == 0
        if path == "-" {
            self.path = "standard output"
            directory = nil
            descriptor = STDOUT_FILENO
        } else if exists, status.st_mode & S_IFMT != S_IFREG {
            self.path = path
            directory = nil
            descriptor = open(path, O_WRONLY | O_CLOEXEC)
        } else {
            let target = exists ? Self.resolved(path) : path
            let parent = target.splitAtLastSlash.directory ?? "."
            self.path = target
            directory = parent
            let file = open(parent, O_WRONLY | Self.unnamed | O_CLOEXEC, 0o600)
            if file < 0, [EOPNOTSUPP, EISDIR].contains(errno) {
                descriptor = open(target + suffix, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
                hasPassingName = descriptor >= 0
            } else {
                descriptor = file
            }
        }
        guard descriptor >= 0 else { throw CommandFailure("\(path): \(errorText(errno))", status: 2) }
    }

    /// Whether the output stays invisible until ``finish()``.
    package var isHidden: Bool { directory != nil }

    deinit {
        if descriptor > STDERR_FILENO { close(descriptor) }
        if hasPassingName { unlink(passingName) }
    }

    private static func resolved(_ path: String) -> String {
        guard let real = realpath(path, nil) else { return path }
        defer { free(real) }
        return String(cString: real)
    }

    package func write(_ buffer: ByteBuffer) throws(CommandFailure) {
        guard let code = buffer.withUnsafeReadableBytes({ writeAll($0, to: descriptor) }) else { return }
        if code == EPIPE, descriptor == STDOUT_FILENO {
            // The reader closed the pipe. NIO ignores SIGPIPE, so raise it to exit as other programs do.
            Signals.die(by: SIGPIPE)
        }
        throw CommandFailure("\(path): \(errorText(code))")
    }

    /// Makes the file durable, and gives it its name.
    package func finish() throws(CommandFailure) {
        guard let directory else { return }
        var isDone = fsync(descriptor) == 0
        // A link cannot replace a file, but a rename can.
        if isDone, !hasPassingName {
            isDone = linkat(AT_FDCWD, "/proc/self/fd/\(descriptor)", AT_FDCWD, passingName, AT_SYMLINK_FOLLOW) == 0
            hasPassingName = isDone
        }
        guard isDone, rename(passingName, path) == 0 else { throw CommandFailure("\(path): \(errorText(errno))") }
        hasPassingName = false
        let parent = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        defer { close(parent) }
        guard fsync(parent) == 0 else { throw CommandFailure("\(directory): \(errorText(errno))") }
    }
}
