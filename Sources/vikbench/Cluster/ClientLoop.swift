import Histogram
import NIOCore

/// Clients that each have one operation in progress. Confined to their event loop.
///
/// In a *closed* loop a client starts its next operation when the previous one completes. In an *open* loop a ``Pace``
/// schedules the operations, and latency counts from the due time even if the operation starts late. A pause therefore
/// shows in every operation that was due during it (Gil Tene, "coordinated omission"). So does an outage, because a
/// client retries a failed operation, and its latency includes all attempts.
///
/// A closed loop creates no task and allocates nothing per operation, so it barely affects the measurement.
package final class ClientLoop<Source: OperationSource> {
    private struct Client {
        var operation: Operation?
        var started: NIODeadline = .distantPast
        var firstFailure: NIODeadline?
        /// Set while the client waits to make an attempt.
        var timer: Scheduled<Void>?
    }

    let source: Source
    private(set) var record = RunRecord()
    private(set) var timeline = Timeline()
    /// Why the loop ended before its source did.
    private(set) var stopReason: String?
    private let retries: RetryPolicy
    private let system: any SystemUnderTest
    private let eventLoop: any EventLoop
    private let progress: ProgressLine?
    private var pace: Pace?
    private let ended: EventLoopPromise<Void>
    private var clients: [Client]
    private var activeClients: Int
    private var began: NIODeadline = .distantPast
    private var lastSuccess: NIODeadline = .distantPast
    private var lastFailure: (time: NIODeadline, cause: String) = (.distantPast, "")

    package init(
        _ source: Source, clients: Int, pace: Pace? = nil, _ retries: RetryPolicy, system: any SystemUnderTest,
        eventLoop: any EventLoop, progress: ProgressLine?
    ) {
        self.source = source
        self.retries = retries
        self.system = system
        self.eventLoop = eventLoop
        self.progress = progress
        self.pace = pace
        self.clients = Array(repeating: Client(), count: clients)
        activeClients = clients
        ended = eventLoop.makePromise()
    }

    /// Succeeds once no attempt is in progress, so the next loop can use the same clients.
    package func run() -> EventLoopFuture<Void> {
        system.completion = { [weak self] client, outcome in self?.completed(client, outcome) }
        began = .now()
        for client in clients.indices { begin(client) }
        if activeClients > 0 {
            scheduleWatch()
            scheduleSample()
        }
        return ended.futureResult
    }

    private func begin(_ client: Int) {
        guard stopReason == nil, let operation = source.next(client: client) else { return retire(client) }
        let now = NIODeadline.now()
        let offset = pace?.takeNext()
        let due = offset.map { began + $0 } ?? now
        clients[client] = Client(operation: operation, started: due)
        if due > now {
            schedule(operation, client: client, at: due)
        } else {
            system.perform(operation, client: client)
        }
    }

    private func schedule(_ operation: Operation, client: Int, at time: NIODeadline) {
        clients[client].timer = eventLoop.assumeIsolated().scheduleTask(deadline: time) { [self] in
            // A timer that was due when it was cancelled still fires.
            guard stopReason == nil else { return }
            clients[client].timer = nil
            if clients[client].firstFailure != nil { system.findLeader() }
            system.perform(operation, client: client)
        }
    }

    private func completed(_ client: Int, _ outcome: Outcome) {
        guard let operation = clients[client].operation else { preconditionFailure("an operation ended twice") }
        source.completed(operation, outcome)
        let now = NIODeadline.now()
        if case .failed(let failure) = outcome { return handle(failure, of: operation, client: client, at: now) }
        lastSuccess = now
        record.addSuccess(of: operation, latency: now - clients[client].started, at: now - began)
        begin(client)
    }

    private func handle(_ failure: AttemptFailure, of operation: Operation, client: Int, at now: NIODeadline) {
        record.addFailure(failure, of: operation, at: now - began)
        lastFailure = (now, failure.cause)
        let since = clients[client].firstFailure ?? now
        clients[client].firstFailure = since
        if stopReason == nil {
            switch retries.decision(after: failure, failingFor: now - since, othersSucceeded: lastSuccess > since) {
            case .retry(let pause): return schedule(operation, client: client, at: now + pause)
            case .abandon: break
            case .stop: stop(after: failure)
            }
        }
        record.addAbandoned()
        begin(client)
    }

    private func stop(after failure: AttemptFailure) {
        let silence = "nothing succeeded for \(secondsText(retries.timeout)): "
        stop(because: (failure.kind == .permanent ? "" : silence) + failure.reason)
    }

    /// Retires the waiting clients. The others retire when their attempts end.
    package func stop(because reason: String) {
        stopReason = reason
        for client in clients.indices {
            guard let timer = clients[client].timer else { continue }
            timer.cancel()
            if clients[client].firstFailure != nil { record.addAbandoned() }
            retire(client)
        }
    }

    private func retire(_ client: Int) {
        clients[client] = Client()
        activeClients -= 1
        guard activeClients == 0 else { return }
        addSample()
        ended.succeed()
    }

    /// Updates the progress line, and fails the run if the system has stopped responding.
    private func scheduleWatch() {
        eventLoop.assumeIsolated().scheduleTask(in: Watch.interval) { [self] in
            guard activeClients > 0 else { return }
            let now = NIODeadline.now()
            guard now - max(began, lastSuccess, lastFailure.time) <= Watch.timeout else {
                ended.fail(BenchmarkError("the cluster has not responded for \(secondsText(Watch.timeout))"))
                return
            }
            progress?.show(progressText(at: now))
            scheduleWatch()
        }
    }

    private func progressText(at now: NIODeadline) -> String {
        let done = grouped(record.successes)
        let scale = source.total.map { "of \(grouped($0))" } ?? "in \(Int((now - began).inSeconds)) s"
        return "\(done) \(scale)" + (lastFailure.time > lastSuccess ? ", retrying: \(lastFailure.cause)" : "")
    }

    /// The histogram already counts successes, so the timeline adds no cost per operation.
    private func addSample() {
        let seconds = (NIODeadline.now() - began).inSeconds
        timeline.add(Timeline.Sample(seconds: seconds, acknowledged: Int(record.puts.totalCount)))
    }

    private func scheduleSample() {
        eventLoop.assumeIsolated().scheduleTask(in: Timeline.interval) { [weak self] in
            guard let self, activeClients > 0, !timeline.isFull else { return }
            addSample()
            scheduleSample()
        }
    }
}

private enum Watch {
    /// Nodes respond within seconds, so a longer silence means that a response was lost.
    static let timeout: TimeAmount = .seconds(60)
    static let interval: TimeAmount = .milliseconds(200)
}
