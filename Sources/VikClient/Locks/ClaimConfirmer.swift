import NIOCore
import Synchronization

/// Confirms all of a client's claims of one kind, in a task that runs while there are any. Thread-safe.
final class ClaimConfirmer<Subject: ClaimSubject>: Sendable {
    private struct Running {
        let worker: ClaimWorker<Subject>
        let task: Task<Void, Never>
        var claimCount: Int = 0

        init(_ pool: RouterPool) {
            let worker = ClaimWorker<Subject>(pool)
            self.worker = worker
            task = Task.detached(executorPreference: pool.executor) { await worker.run() }
        }
    }

    private let running = Mutex<Running?>(nil)

    /// - Returns: why the claim is lost; nil if the task was cancelled first.
    func confirmUntilLost(_ claim: Claim<Subject>, _ pool: RouterPool) async -> String? {
        let worker = running.withLock { running in
            var current = running ?? Running(pool)
            current.claimCount += 1
            running = current
            return current.worker
        }
        worker.add(claim)
        let loss = await claim.waitForLoss()
        worker.remove(claim)
        let idleTask: Task<Void, Never>? = running.withLock { running in
            running?.claimCount -= 1
            return running?.claimCount == 0 ? running.take()?.task : nil
        }
        idleTask?.cancel()
        // The application may shut down its event loops next.
        await idleTask?.value
        return loss
    }
}

/// Carries out a ``ClaimSchedule`` on an event loop, where the application's busy tasks cannot starve it. Thread-safe.
private final class ClaimWorker<Subject: ClaimSubject>: Sendable {
    private typealias Schedule = ClaimSchedule<Claim<Subject>>

    private struct State {
        var schedule = Schedule(Subject.policy)
        var wakeAt: Instant?
        /// Its own, because it moves on from a node that is merely slow. Until the first request, the client's.
        var route: RequestRouter.Route?
        var hasFailed: Bool = false
    }

    private struct Request {
        let task: Task<Void, Never>
        let route: RequestRouter.Route
    }

    /// An event loop's timers stand still while the machine is suspended, so long sleeps are taken in steps.
    private static var maxSleep: Duration { .seconds(1) }

    private let pool: RouterPool
    private let state = Mutex(State())
    private let wakeup: Wakeup

    init(_ pool: RouterPool) {
        self.pool = pool
        wakeup = Wakeup(on: pool.dialer.group.next())
    }

    func add(_ claim: Claim<Subject>) {
        let isUrgent = state.withLock { state in
            let dueAt = state.schedule.add(claim, ttl: claim.ttl, confirmedAt: claim.confirmedAt)
            return dueAt <= state.wakeAt ?? dueAt
        }
        if isUrgent { wakeup.signal() }
    }

    func remove(_ claim: Claim<Subject>) { state.withLock { $0.schedule.remove(claim) } }

    func run() async {
        var requests: [Int: Request] = [:]
        while !Task.isCancelled {
            let step = state.withLock { state in
                let step = state.schedule.advance(to: .now)
                state.wakeAt = step.wakeAt
                return step
            }
            for (claim, reason) in step.losses { claim.lose(because: reason) }
            for batch in step.stalled { moveOn(from: requests[batch.number]?.route) }
            await cancel(&requests, except: step.batches)
            for batch in step.batches where requests[batch.number] == nil {
                let route = currentRoute()
                let task = Task(executorPreference: pool.executor) { await self.send(batch, on: route) }
                requests[batch.number] = Request(task: task, route: route)
            }
            let latest = Instant.now + Self.maxSleep
            _ = await wakeup.wait(until: min(step.wakeAt ?? latest, latest))
        }
        await cancel(&requests, except: [])
    }

    private func cancel(_ requests: inout [Int: Request], except batches: [Schedule.Batch]) async {
        for (number, request) in requests where !batches.contains(where: { $0.number == number }) {
            request.task.cancel()
            await request.task.value
            requests[number] = nil
        }
    }

    private func currentRoute() -> RequestRouter.Route {
        state.withLock { state in
            let route = state.route ?? pool.dedicatedRouter().route
            state.route = route
            return route
        }
    }

    /// Requests that fail together move the route only once.
    private func moveOn(from route: RequestRouter.Route?) {
        state.withLock { state in
            if state.route == route { state.route?.moveOn(endpointCount: pool.endpoints.count) }
            state.hasFailed = true
        }
    }

    private func send(_ batch: Schedule.Batch, on route: RequestRouter.Route) async {
        defer { wakeup.signal() }
        var router = pool.takeRouter(on: route, isRetry: state.withLock { $0.hasFailed })
        defer { pool.giveBack(router, from: .confirmations) }
        router.maxAttempt = batch.silence
        let subjects = batch.claims.map(\.subject)
        do throws(VikError) {
            var request = try Subject.request(for: subjects)
            request.pollTime = batch.deadline - batch.sent
            request.isPatient = false
            let response = try await router.send(request, until: batch.deadline)
            record(try Subject.verdicts(on: subjects, in: response, to: request), of: batch, route: router.route)
        } catch {
            guard !Task.isCancelled else { return }
            let splits = error.code != .unavailable && error.code != .unauthorized
            if !error.isDenial, error.code != .tooLarge { moveOn(from: route) }
            // Denials are retried too, since the application may be about to replace its token.
            let denial = error.isDenial ? error.message : nil
            state.withLock { $0.schedule.finish(batch, at: .now, splits: splits, denial: denial) }
        }
    }

    private func record(_ verdicts: [ClaimVerdict], of batch: Schedule.Batch, route: RequestRouter.Route) {
        state.withLock { state in
            let now = Instant.now
            for (claim, verdict) in zip(batch.claims, verdicts) {
                switch verdict {
                case .confirmed: if state.schedule.confirm(claim, by: batch, at: now) { claim.confirmedAt = batch.sent }
                case .lost: state.schedule.remove(claim)
                case .omitted: break
                }
            }
            state.schedule.finish(batch, at: now, splits: true, denial: nil)
            state.route = route
            state.hasFailed = false
        }
        for case (let claim, .lost(let reason)) in zip(batch.claims, verdicts) { claim.lose(because: reason) }
    }
}
