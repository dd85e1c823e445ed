import FoundationEssentials
import Synchronization
import VikClient

/// `vikdb watch -state`: one task keeps a copy of the keys up to date, and another delivers its newest version.
///
/// So a slow command skips states instead of holding up the stream.
final class StateWatch: Sendable {
    /// A burst of changes is over after this long without one. One that goes on is delivered after ``maxBurst``.
    private static let quietTime: Duration = .milliseconds(100)
    private static let maxBurst: Duration = .seconds(1)

    private let format: StateFormat
    private let state = Mutex(WatchedState())

    init(_ format: StateFormat) {
        self.format = format
    }

    /// Returns once `limit` states have been printed, or the command has succeeded with that many.
    ///
    /// - Parameter hook: nil to print the states.
    func run(_ watch: VikClient.Watch, hook: WatchHook?, limit: Int) async throws {
        let (wakeups, wake) = AsyncThrowingStream<Void, any Error>.makeStream(bufferingPolicy: .bufferingNewest(1))
        let reader = Task {
            do {
                for try await event in watch.events(initialState: true) {
                    let mayHaveChanged = try state.withLock { try $0.apply(event) }
                    if mayHaveChanged { wake.yield() }
                }
            } catch {
                wake.finish(throwing: error)
            }
        }
        defer { reader.cancel() }
        try await deliver(to: hook, limit: limit, at: wakeups) { wake.yield() }
    }

    /// At each wakeup, prints the newest state or passes it to the hook, unless it is the same as the last one.
    ///
    /// - Parameter wake: causes another wakeup. A retry calls it once it is due.
    private func deliver(
        to hook: WatchHook?, limit: Int, at wakeups: AsyncThrowingStream<Void, any Error>,
        wake: @escaping @Sendable () -> Void
    ) async throws {
        var hook = hook
        var delivered = 0
        var lastLine: Data?
        var retry: Retry?
        defer { retry?.cancel() }
        for try await _ in wakeups {
            let isFirstState = lastLine == nil
            if !isFirstState { try await waitForEndOfBurst() }
            let current = state.withLock { $0 }
            let line = try format.line(of: current.entries.values)
            let isRetryDue = retry?.isDue == true
            guard line != lastLine || isRetryDue else { continue }
            lastLine = line
            retry?.cancel()
            if hook == nil { try StandardOutput.write(line) }
            let outcome = try await hook?.run(event: "state", id: current.position.version, input: line)
            switch outcome ?? .succeeded {
            case .succeeded:
                retry = nil
                delivered += 1
                if delivered == limit { return }
            case .failed(let reason), .notStarted(let reason):
                let next = Retry(after: retry, wake: wake)
                StandardError.write(line: "vikdb watch: \(reason); retrying in \(next.pause.components.seconds) s")
                retry = next
            }
        }
    }

    /// Returns once the version has stayed the same for ``quietTime``, or after about ``maxBurst``.
    private func waitForEndOfBurst() async throws {
        let end = ContinuousClock.now + Self.maxBurst
        var seen: UInt64?
        while .now < end {
            let version = state.withLock { $0.position.version }
            if version == seen { return }
            seen = version
            try await Task.sleep(for: Self.quietTime)
        }
    }
}

/// The timer for the next attempt after a failure. Its pause doubles with each failure in a row.
private struct Retry {
    private static let firstPause: Duration = .seconds(1)
    private static let maxPause: Duration = .seconds(30)

    let pause: Duration
    private let time: ContinuousClock.Instant
    private let timer: Task<Void, any Error>

    init(after previous: Retry?, wake: @escaping @Sendable () -> Void) {
        if let previous {
            pause = min(previous.pause * 2, Self.maxPause)
        } else {
            pause = Self.firstPause
        }
        time = .now + pause
        timer = Task { [time] in
            try await Task.sleep(until: time)
            wake()
        }
    }

    var isDue: Bool { time <= .now }

    func cancel() { timer.cancel() }
}
