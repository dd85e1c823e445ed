import DequeModule
import Glibc
import NIOCore
import VikWire

/// Writes lines to a file descriptor on a thread of its own, so that callers never wait for the reader.
///
/// Lines that exceed the limits are dropped, and once there is room again a line says how many. The descriptor may be
/// shared with other processes, so it is never switched to non-blocking mode; if another process does that, the thread
/// waits until it can write.
///
/// `@unchecked Sendable`: all variables are accessed under `monitor`, except `descriptor`, `endsMidLine` and
/// `isFailing`, which only the writer thread uses.
package final class LineWriter: @unchecked Sendable {
    /// Queue limits. Once either is exceeded, lines are dropped until half of the queue is written.
    package struct Limits: Sendable {
        package var lines = 8_192
        package var bytes = 2 << 20

        package init() {}
    }

    private enum Item {
        case line([UInt8])
        /// A line that says how many were dropped, counted when it is written.
        case loss
    }

    /// Opens a file and returns its descriptor, which the writer then owns. Returns nil if the file cannot be opened.
    package typealias Opening = @Sendable () -> Int32?

    /// What the thread does next.
    private enum Step {
        /// `reported`: how many dropped lines this one reports.
        case write([UInt8], reported: Int)
        case move(Opening)
    }

    private var descriptor: Int32
    private let limits: Limits
    private let failed: @Sendable (_ code: Int32) -> Void
    private let sentence: @Sendable (_ lost: Int) -> String
    private let monitor = Monitor()
    /// The queue; its first item is being written.
    private var items: Deque<Item> = []
    /// The size of the queued lines, in bytes.
    private var bytes = 0
    /// The total number of items enqueued and dequeued.
    private var added: UInt64 = 0
    private var done: UInt64 = 0
    /// The number of dropped lines that no line has reported yet.
    private var lost = 0
    /// The number of dropped lines already reported.
    private var reported = 0
    /// Opens the file that the next line goes to.
    private var opening: Opening?
    private var isDropping = false
    private var lossIsQueued = false
    private var isStarted = false
    private var endsMidLine: Bool
    private var isFailing = false

    /// - Parameters:
    ///   - endsMidLine: Whether the file's existing contents end without a newline.
    ///   - failed: Called on the writer thread with the errno when a line cannot be written. It is not called again
    ///     until a write has succeeded.
    ///   - sentence: Returns the line that reports this many dropped lines.
    package init(
        descriptor: Int32, endsMidLine: Bool = false, limits: Limits = Limits(),
        failed: @escaping @Sendable (_ code: Int32) -> Void = { _ in },
        sentence: @escaping @Sendable (_ lost: Int) -> String
    ) {
        self.descriptor = descriptor
        self.endsMidLine = endsMidLine
        self.limits = limits
        self.failed = failed
        self.sentence = sentence
    }

    package func write(line: String) {
        write(bytes: Array((line + "\n").utf8), isUrgent: false)
    }

    /// Writes a line regardless of the limits. Intended for the last few lines before the process exits.
    package func write(lastLine line: String) {
        write(bytes: Array((line + "\n").utf8), isUrgent: true)
    }

    /// Writes text without adding a newline.
    package func write(text: String) {
        write(bytes: Array(text.utf8), isUrgent: false)
    }

    private func write(bytes new: [UInt8], isUrgent: Bool) {
        monitor.locked {
            if !isUrgent, isDropping || items.count >= limits.lines || bytes + new.count > limits.bytes {
                isDropping = true
                lost += 1
                // Otherwise a line larger than the whole queue would cause all later lines to be dropped.
                return resumeWithRoom()
            }
            if lost > 0 { queueLoss() }
            guard startIfNeeded() else {
                lost += 1
                return
            }
            items.append(.line(new))
            bytes += new.count
            added += 1
        }
        monitor.notifyAll()
    }

    /// Waits until everything queued so far is written, for at most `limit`.
    ///
    /// - Returns: Whether everything was written in time.
    @discardableResult
    package func drain(atMost limit: TimeAmount) -> Bool {
        let deadline = MonotonicClock.now + limit
        return monitor.locked {
            let last = added
            return monitor.wait(until: deadline) { done >= last }
        }
    }

    /// Makes the writer thread open another file and send all unwritten lines there. If the file cannot be opened, the
    /// thread keeps using the current one.
    package func move(to open: @escaping Opening) {
        monitor.locked {
            opening = open
            _ = startIfNeeded()
        }
        monitor.notifyAll()
    }

    /// The total number of lines dropped.
    package var dropped: Int { monitor.locked { lost + reported } }

    // MARK: Under the lock

    private func queueLoss() {
        guard !lossIsQueued, startIfNeeded() else { return }
        lossIsQueued = true
        items.append(.loss)
        added += 1
    }

    /// Accepts lines again once there is room, after a line that reports the dropped ones.
    private func resumeWithRoom() {
        guard isDropping, items.count <= limits.lines / 2, bytes <= limits.bytes / 2 else { return }
        isDropping = false
        if lost > 0 { queueLoss() }
    }

    /// - Returns: False if the system cannot create a thread now.
    private func startIfNeeded() -> Bool {
        if !isStarted { isStarted = DetachedThread.run { self.run() } }
        return isStarted
    }

    // MARK: On the thread

    /// Runs until the process ends.
    private func run() {
        nameThread("vikdb-lines")
        while true {
            switch monitor.locked(nextStep) {
            case .move(let open):
                guard let new = open() else { continue }
                close(descriptor)
                descriptor = new
                endsMidLine = false
            case .write(let bytes, let reported):
                let code = write(bytes)
                if let code, !isFailing { failed(code) }
                isFailing = code != nil
                monitor.locked { finishFirst(isWritten: code == nil, reported: reported) }
                monitor.notifyAll()
            }
        }
    }

    private func nextStep() -> Step {
        while items.isEmpty, opening == nil { monitor.wait() }
        if let open = opening {
            opening = nil
            return .move(open)
        }
        switch items[0] {
        case .line(let bytes): return .write(bytes, reported: 0)
        case .loss: return .write(Array((sentence(lost) + "\n").utf8), reported: lost)
        }
    }

    private func finishFirst(isWritten: Bool, reported: Int) {
        switch items.removeFirst() {
        case .line(let line):
            bytes -= line.count
            if !isWritten { lost += 1 }
        case .loss:
            lossIsQueued = false
            if isWritten {
                lost -= reported
                self.reported += reported
            }
        }
        done += 1
        resumeWithRoom()
    }

    /// - Returns: The errno if the line could not be written, because the reader is gone or the disk is full.
    private func write(_ line: [UInt8]) -> Int32? {
        var rest = (endsMidLine ? [UInt8(ascii: "\n")] : []) + line
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                endsMidLine = count < rest.count
                rest.removeFirst(count)
            } else if count < 0, errno == EAGAIN {
                var wait = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&wait, 1, -1)
            } else if count == 0 || errno != EINTR {
                return errno
            }
        }
        return nil
    }
}

/// Sanitizes text for log lines. Names, paths and messages may come from untrusted sources.
package enum LogText {
    /// Replaces deceptive characters.
    package static func escaped(_ text: String) -> String {
        guard text.unicodeScalars.contains(where: \.isDeceptive) else { return text }
        return text.unicodeScalars.map { $0.isDeceptive ? "?" : String($0) }.joined()
    }

    /// Quotes a value that contains spaces, quotes or an equals sign, so that a line can be parsed.
    package static func quoted(_ value: String) -> String {
        let value = escaped(value)
        let isPlain = !value.isEmpty && value.utf8.allSatisfy { $0 > 0x20 && $0 != 0x22 && $0 != 0x3D }
        return isPlain ? value : "\"" + value.backslashEscaped + "\""
    }
}
