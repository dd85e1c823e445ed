import Glibc
import NIOCore
import Synchronization
import VikDB
import VikPlatform

/// Reports the node's state to systemd. Implements `sd_notify(3)` without libsystemd.
///
/// Runs on its own thread, so that a hung node is detected: the watchdog is fed only while the node's loop ticks.
final class ServiceManager: Sendable {
    typealias Health = (isLive: Bool, isReady: Bool, status: String)

    /// The node's current stage.
    private struct Stage {
        var patience = StartPatience()
        var health: @Sendable () -> Health
    }

    private static let startPause: TimeAmount = .milliseconds(200)
    private static let pause: TimeAmount = .seconds(1)
    /// How long a message waits for room in the manager's queue.
    private static let sendLimit = timeval(tv_sec: 0, tv_usec: 100_000)

    private let address: sockaddr_un
    private let length: socklen_t
    private let stage = Mutex(Stage(health: { (true, false, "starting") }))
    private let isOver = OneTimeEvent()

    /// Nil if there is no notification socket.
    init?() {
        guard let path = getenv("NOTIFY_SOCKET").map({ String(cString: $0) }),
            let (address, length) = Self.address(of: path)
        else { return nil }
        self.address = address
        self.length = length
    }

    /// Starts reporting.
    func starts() {
        let watchdog = Self.watchdogTimeout
        _ = DetachedThread.run { [self] in
            nameThread("notify")
            watch(watchdog: watchdog)
        }
    }

    /// Records that the node now serves clients, even if only to tell them what it is waiting for.
    func serves(_ health: @escaping @Sendable () -> Health) {
        stage.withLock { stage in
            stage.patience.begin(at: MonotonicClock.now)
            stage.health = health
        }
    }

    /// systemd's watchdog timeout, or nil if this process has none.
    private static var watchdogTimeout: TimeAmount? {
        let process = getenv("WATCHDOG_PID").map { String(cString: $0) }
        guard process == nil || process == "\(getpid())" else { return nil }
        return getenv("WATCHDOG_USEC").flatMap { UInt64(String(cString: $0)) }.map {
            .microseconds(Int64(clamping: $0))
        }
    }

    private func watch(watchdog: TimeAmount?) {
        let longestPause = watchdog.map { TimeAmount.milliseconds($0.wholeMilliseconds / 2) } ?? Self.pause
        var isReady = false
        var lastStatus = ""
        repeat {
            let stage = self.stage.withLock(\.self)
            let health = stage.health()
            if watchdog != nil, health.isLive { send("WATCHDOG=1") }
            // A failed send is retried in the next round.
            if health.status != lastStatus, send("STATUS=\(health.status)") { lastStatus = health.status }
            let isStarted = stage.patience.isStarted(
                isLive: health.isLive, isReady: health.isReady, at: MonotonicClock.now)
            if !isReady, isStarted { isReady = send("READY=1") }
        } while !isOver.wait(atMost: min(isReady ? Self.pause : Self.startPause, longestPause))
    }

    /// - Parameter isForGood: whether the process will exit. If not, systemd must not wait for it to.
    func end(isForGood: Bool) {
        isOver.signal()
        if isForGood { send("STOPPING=1\nSTATUS=stopping") }
    }

    /// - Returns: whether the manager received the message. Its queue may be full.
    @discardableResult
    private func send(_ text: String) -> Bool {
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var limit = Self.sendLimit
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        return withUnsafePointer(to: address) { address in
            address.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                sendto(descriptor, text, text.utf8.count, 0, address, length) >= 0
            }
        }
    }

    /// - Parameter path: a socket path; a leading `@` denotes an abstract socket.
    private static func address(of path: String) -> (sockaddr_un, socklen_t)? {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes = Array(path.utf8)
        guard let first = bytes.first, first == UInt8(ascii: "/") || first == UInt8(ascii: "@"),
            bytes.count < MemoryLayout.size(ofValue: address.sun_path)
        else { return nil }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let isAbstract = first == UInt8(ascii: "@")
        if isAbstract { withUnsafeMutableBytes(of: &address.sun_path) { $0[0] = 0 } }
        // An abstract name is delimited by the address length; a path is null-terminated.
        let length = MemoryLayout<sa_family_t>.size + bytes.count + (isAbstract ? 0 : 1)
        return (address, socklen_t(length))
    }
}
