import Glibc
import VikTestSupport

/// A named pipe that fills up unless the test reads it.
final class UnreadPipe: Sendable {
    private let directory = TemporaryDirectory()
    private let descriptor: Int32
    var path: String { directory.path + "/pipe" }

    init() {
        let path = directory.path + "/pipe"
        precondition(mkfifo(path, 0o600) == 0, "cannot make a pipe")
        // Only this descriptor is non-blocking, because other processes open the path themselves.
        descriptor = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC)
        precondition(descriptor >= 0, "cannot open a pipe")
    }

    deinit {
        close(descriptor)
    }

    /// The command prefix that redirects standard error to the pipe.
    var prefix: [String] { ["/bin/sh", "-c", "exec 2>\"$0\" && exec \"$@\"", path] }

    /// Fills the pipe to capacity.
    func fill() {
        var byte = UInt8(ascii: "\n")
        while write(descriptor, &byte, 1) == 1 {}
    }

    /// Drains the pipe and returns its contents.
    func read() -> String {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            guard count > 0 else { return String(decoding: bytes, as: UTF8.self) }
            bytes += chunk[..<count]
        }
    }
}
