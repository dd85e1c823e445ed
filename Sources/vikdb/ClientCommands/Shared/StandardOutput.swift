import FoundationEssentials
import Glibc
import NIOCore
import Synchronization
import VikPlatform

/// Standard output. Writes can fail because the reader has exited or the disk is full.
package enum StandardOutput {
    /// Whether the process was started without one, as with `>&-`. Writes are then discarded.
    package static let wasClosed = Atomic(false)

    /// For a command that would be pointless, or do harm, if its output were discarded.
    package static func requireOpen() throws(CommandFailure) {
        guard wasClosed.load(ordering: .relaxed) else { return }
        throw CommandFailure(
            "standard output is closed, so the result would be lost; nothing was done", status: EX_IOERR)
    }

    package static func write(_ bytes: Data) throws(CommandFailure) { try write(ByteBuffer(bytes: bytes)) }

    package static func write(_ bytes: ByteBuffer) throws(CommandFailure) {
        StandardError.clearProgress()
        try ClusterStatus.local { () throws(CommandFailure) in
            let output = try OutputStream("-")
            try output.write(bytes)
        }
    }

    /// Ends the process as soon as the reader closes the pipe, without waiting for the next write.
    static func endWithReader() {
        _ = DetachedThread.run {
            var output = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
            while poll(&output, 1, -1) < 0 {}
            if output.revents & Int16(POLLERR) != 0 { Signals.die(by: SIGPIPE) }
        }
    }

    package static func write(line: String) throws(CommandFailure) {
        try write(ByteBuffer(string: line + "\n"))
    }
}
