import Glibc
import NIOCore
import Synchronization
import Testing
import VikPlatform
import VikTestSupport

/// Lines to a descriptor whose reader is slow, stuck or gone.
@Suite struct LineWriterTests {
    /// A pipe that the test reads.
    private final class Pipe {
        let readEnd: Int32
        let writeEnd: Int32

        init() {
            var ends: [Int32] = [0, 0]
            precondition(pipe(&ends) == 0, "a pipe")
            readEnd = ends[0]
            writeEnd = ends[1]
        }

        deinit {
            close(readEnd)
            close(writeEnd)
        }

        /// Blocks until `count` lines were read.
        func lines(_ count: Int) throws -> [String] {
            var bytes: [UInt8] = []
            var found = 0
            var chunk = [UInt8](repeating: 0, count: 4_096)
            while found < count {
                var wait = pollfd(fd: readEnd, events: Int16(POLLIN), revents: 0)
                let milliseconds = Int32(starvationTimeout.nanoseconds / 1_000_000)
                try #require(poll(&wait, 1, milliseconds) == 1, "nothing came")
                let read = Glibc.read(readEnd, &chunk, chunk.count)
                guard read > 0 else { break }
                found += chunk[..<read].count { $0 == UInt8(ascii: "\n") }
                bytes += chunk[..<read]
            }
            return String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
        }

        /// Fills the pipe without making its descriptor non-blocking for others.
        func fill() {
            let flags = fcntl(writeEnd, F_GETFL)
            _ = fcntl(writeEnd, F_SETFL, flags | O_NONBLOCK)
            let byte = UInt8(ascii: "\n")
            while withUnsafePointer(to: byte, { Glibc.write(writeEnd, $0, 1) }) == 1 {}
            _ = fcntl(writeEnd, F_SETFL, flags)
        }
    }

    private final class Result<Value: Sendable>: Sendable {
        let value = Mutex<Value?>(nil)
        let isThere = OneTimeEvent()
    }

    /// Runs code that must not wait for the reader. It gets its own thread, so that a blocked writer fails the test
    /// instead of hanging it.
    private static func withoutWaiting<Value: Sendable>(_ body: @escaping @Sendable () -> Value) throws -> Value {
        let result = Result<Value>()
        let isStarted = DetachedThread.run {
            let value = body()
            result.value.withLock { $0 = value }
            result.isThere.signal()
        }
        try #require(isStarted && result.isThere.wait(atMost: starvationTimeout), "whoever writes waits for the reader")
        return try #require(result.value.withLock { $0 })
    }

    private static func writer(_ pipe: Pipe, lines: Int = 100, bytes: Int = 1 << 20) -> LineWriter {
        var limits = LineWriter.Limits()
        limits.lines = lines
        limits.bytes = bytes
        return LineWriter(descriptor: pipe.writeEnd, limits: limits) { "\($0) lost" }
    }

    /// Writers never wait. Once there is room again, a line at the right place says how many were dropped.
    @Test(arguments: [(100, 1 << 20), (1 << 20, 4_000)])
    func aReaderThatHasStoppedHoldsUpNobody(lines: Int, bytes: Int) throws {
        let pipe = Pipe()
        defer { extendLifetime(pipe) }
        pipe.fill()
        let writer = Self.writer(pipe, lines: lines, bytes: bytes)
        let total = 50_000
        let isDrained = try Self.withoutWaiting {
            for number in 0..<total { writer.write(line: "line \(number)") }
            return writer.drain(atMost: .milliseconds(50))
        }
        #expect(!isDrained)

        var got: [String] = []
        while got.last?.hasSuffix("lost") != true { got += try pipe.lines(1).filter { !$0.isEmpty } }
        let kept = got.count - 1
        #expect(kept > 10 && kept <= lines)
        #expect(got.dropLast() == (0..<kept).map { "line \($0)" }[...])
        #expect(got.last == "\(total - kept) lost")
        writer.write(line: "afterwards")
        #expect(try pipe.lines(1) == ["afterwards"])
        #expect(writer.drain(atMost: starvationTimeout))
    }

    /// A pipe accepts only a part of a line that is larger than its buffer.
    @Test func linesArriveWhole() throws {
        let pipe = Pipe()
        defer { extendLifetime(pipe) }
        let writer = Self.writer(pipe)
        let line = String(repeating: "abcdefghi ", count: 20_000)
        try Self.withoutWaiting {
            writer.write(line: line)
            writer.write(line: "next")
        }
        #expect(try pipe.lines(2) == [line, "next"])
    }

    /// The descriptor is shared, so another process may have made it non-blocking.
    @Test func aDescriptorThatDoesNotBlockIsWaitedFor() throws {
        let pipe = Pipe()
        defer { extendLifetime(pipe) }
        _ = fcntl(pipe.writeEnd, F_SETFL, fcntl(pipe.writeEnd, F_GETFL) | O_NONBLOCK)
        let writer = Self.writer(pipe)
        let line = String(repeating: "x", count: 200_000)
        let isDrained = try Self.withoutWaiting {
            for _ in 0..<3 { writer.write(line: line) }
            return writer.drain(atMost: .milliseconds(50))
        }
        #expect(!isDrained)
        #expect(try pipe.lines(3) == [line, line, line])
        #expect(writer.drain(atMost: starvationTimeout))
        #expect(fcntl(pipe.writeEnd, F_GETFL) & O_NONBLOCK != 0)
    }

    /// The write must not raise SIGPIPE, which would end the process.
    @Test func aReaderThatIsGoneEndsNothing() throws {
        var ends: [Int32] = [0, 0]
        #expect(pipe(&ends) == 0)
        close(ends[0])
        defer { close(ends[1]) }
        let writer = LineWriter(descriptor: ends[1]) { "\($0) lost" }
        let isDrained = try Self.withoutWaiting {
            for number in 0..<1_000 { writer.write(line: "line \(number)") }
            return writer.drain(atMost: starvationTimeout)
        }
        #expect(isDrained)
    }

    /// Only that line is dropped, even if the queue is empty.
    @Test func aLineThatIsTooLong() throws {
        let pipe = Pipe()
        defer { extendLifetime(pipe) }
        let writer = Self.writer(pipe, bytes: 100)
        writer.write(line: String(repeating: "x", count: 100))
        #expect(try pipe.lines(1) == ["1 lost"])
        writer.write(line: "next")
        #expect(try pipe.lines(1) == ["next"])
    }

    /// The last line of a process is exempt from the limits.
    @Test func theLastLineIsNotDropped() throws {
        let pipe = Pipe()
        defer { extendLifetime(pipe) }
        pipe.fill()
        let writer = Self.writer(pipe, lines: 4)
        try Self.withoutWaiting {
            for number in 0..<10 { writer.write(line: "line \(number)") }
            writer.write(lastLine: "the end")
        }
        var got: [String] = []
        while got.last != "the end" { got += try pipe.lines(1).filter { !$0.isEmpty } }
        #expect(got == ["line 0", "line 1", "line 2", "line 3", "6 lost", "the end"])
    }
}
