import Histogram
import NIOCore

/// Clients that each have one operation in progress. Confined to their event loop.
///
/// In a *closed* loop a client starts its next operation when the previous one completes. In an *open* loop a ``Pace``
/// schedules the operations, and latency counts from the due time even if the operation starts late. A pause therefore
/// shows in every operation that was due during it (Gil Tene, "coordinated omission").
///
/// The loop creates no task and allocates nothing per operation, so it barely affects the measurement.
final class ClientLoop<Source: OperationSource> {
    private struct Client {
        var operation: Operation?
        var started = NIODeadline.now()
    }

    let source: Source
    /// Nanoseconds from an operation's start (in an open loop, its due time) to its success.
    private(set) var latency = Latencies(highestTrackableValue: 600_000_000_000)
    private(set) var timeline = Timeline()
    private let system: any SystemUnderTest
    private let eventLoop: any EventLoop
    private let progress: ProgressLine?
    private var pace: Pace?
    private let ended: EventLoopPromise<Void>
    private var clients: [Client]
    private var activeClients: Int
    private var completedOperations = 0
    private var watch = Watch()
    private var began = NIODeadline.now()

    init(
        _ source: Source, clients: Int, pace: Pace? = nil, system: any SystemUnderTest, eventLoop: any EventLoop,
        progress: ProgressLine?
    ) {
        self.source = source
        self.system = system
        self.eventLoop = eventLoop
        self.progress = progress
        self.pace = pace
        self.clients = Array(repeating: Client(), count: clients)
        activeClients = clients
        ended = eventLoop.makePromise()
    }

    func run() -> EventLoopFuture<Void> {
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
        guard let operation = source.next(client: client) else {
            activeClients -= 1
            if activeClients == 0 {
                addSample()
                ended.succeed()
            }
            return
        }
        let due = pace?.takeNext() ?? .now()
        clients[client] = Client(operation: operation, started: due)
        guard due > .now() else {
            system.perform(operation, client: client)
            return
        }
        eventLoop.assumeIsolated().scheduleTask(deadline: due) { [system] in
            system.perform(operation, client: client)
        }
    }

    private func completed(_ client: Int, _ outcome: Outcome) {
        guard let operation = clients[client].operation else { preconditionFailure("an operation ended twice") }
        clients[client].operation = nil
        completedOperations += 1
        if source.completed(operation, outcome) {
            latency.record(UInt64((NIODeadline.now() - clients[client].started).nanoseconds))
            begin(client)
        } else {
            eventLoop.assumeIsolated().scheduleTask(in: pauseAfterFailure) { [self] in
                system.findLeader()
                begin(client)
            }
        }
    }

    /// Updates the progress line, and fails the run if the system has stopped responding.
    private func scheduleWatch() {
        eventLoop.assumeIsolated().scheduleTask(in: Watch.interval) { [self] in
            guard activeClients > 0 else { return }
            if completedOperations != watch.completedOperations {
                watch = Watch(completedOperations: completedOperations)
            } else if NIODeadline.now() - watch.lastChange > Watch.timeout {
                let seconds = Watch.timeout.nanoseconds / 1_000_000_000
                ended.fail(BenchmarkError("the cluster has not responded for \(seconds) seconds"))
                return
            }
            progress?.show(completedOperations, of: source.total)
            scheduleWatch()
        }
    }

    /// The histogram already counts successes, so the timeline adds no cost per operation.
    private func addSample() {
        let seconds = (NIODeadline.now() - began).inSeconds
        timeline.add(Timeline.Sample(seconds: seconds, acknowledged: Int(latency.totalCount)))
    }

    private func scheduleSample() {
        eventLoop.assumeIsolated().scheduleTask(in: timeline.interval) { [weak self] in
            guard let self, activeClients > 0 else { return }
            addSample()
            scheduleSample()
        }
    }
}

/// How long a client waits after a failure, so that it does not flood a cluster without a leader.
private let pauseAfterFailure = TimeAmount.milliseconds(10)

/// When the operations of an open loop are due: at even intervals, starting with the first call.
struct Pace {
    private let perSecond: Int
    private var start: NIODeadline?
    private var taken = 0

    init(perSecond: Int) {
        self.perSecond = perSecond
    }

    mutating func takeNext() -> NIODeadline {
        let start = start ?? .now()
        self.start = start
        defer { taken += 1 }
        return start + .nanoseconds(Int64(Double(taken) / Double(perSecond) * 1_000_000_000))
    }
}

/// When the loop last made progress.
private struct Watch {
    /// Nodes respond within seconds, so a longer silence means that a response was lost.
    static let timeout = TimeAmount.seconds(60)
    static let interval = TimeAmount.milliseconds(200)
    var completedOperations = 0
    var lastChange = NIODeadline.now()
}
