import NIOCore
import Synchronization

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// Decides which calls travel together. docs/client-rules.md has the rules. Thread-safe.
final class CallGrouper: Sendable {
    /// What the calls of a group have in common. All of a client's calls have the same token.
    struct QueueKey: Equatable {
        let isWrite: Bool
        let target: APITarget
        let route: RequestRouter.Route
        /// Rounded, because it derives from the time that a call has left.
        let silence: Duration

        init(_ request: APIRequest, target: APITarget, route: RequestRouter.Route, silence: Duration) {
            isWrite = request.isWrite
            self.target = target
            self.route = route
            self.silence = .milliseconds(100) * Int((silence / .milliseconds(100)).rounded())
        }
    }

    /// The right to have an exchange under way while other calls wait.
    struct Lane: Equatable {
        fileprivate let number: Int
        fileprivate let takenAt: Instant
        fileprivate let isGroup: Bool
    }

    /// It exists while an exchange holds its lane.
    private struct Queue {
        let key: QueueKey
        var lane: Lane
        var waiting: [GroupMember] = []
        var bytes: Int = 0
        var timer: Scheduled<Void>?

        mutating func takeWaiting() -> [GroupMember] {
            timer.take()?.cancel()
            bytes = 0
            return exchange(&waiting, with: [])
        }
    }

    private struct State {
        var queues: [Queue] = []
        var laneCount: Int = 0
        var getsUngroupedUntil: Instant?
        var writesUngroupedUntil: Instant?
        var excludedFolders: Set<Data> = []
        var excludedUntil: Instant = .now

        mutating func makeLane(isGroup: Bool, at now: Instant) -> Lane {
            laneCount += 1
            return Lane(number: laneCount, takenAt: now, isGroup: isGroup)
        }

        func queue(of lane: Lane) -> Int? { queues.firstIndex { $0.lane == lane } }
    }

    /// An older group no longer holds its lane, so a distant or slow node costs no second round trip.
    private static let laneTime: Duration = .milliseconds(10)
    /// How long calls go alone after a node or proxy has rejected a group of their kind.
    private static let ungroupedTime: Duration = .seconds(60)
    /// How long, and for how many folders, gets go alone after one has broken up a group.
    private static let exclusionTime: Duration = .seconds(10)
    private static let maxExcludedFolders: Int = 64
    /// How often other callers may run before a group leaves.
    private static let maxYields: Int = 8

    private let state = Mutex(State())

    // MARK: Which calls may join

    func accepts(_ request: APIRequest) -> Bool {
        guard let grouping = request.grouping, GroupMember.bytes(of: request) <= CallGroup.maxMemberBytes else {
            return false
        }
        return state.withLock { state in
            if let end = request.isWrite ? state.writesUngroupedUntil : state.getsUngroupedUntil, .now < end {
                return false
            }
            guard !state.excludedFolders.isEmpty, case .get(let key) = grouping else { return true }
            if state.excludedUntil <= .now { state.excludedFolders = [] }
            return state.excludedFolders.count < Self.maxExcludedFolders && !state.excludedFolders.contains(key.folder)
        }
    }

    func noteRejection(ofWrites: Bool) {
        let end: Instant = .now + Self.ungroupedTime
        state.withLock { if ofWrites { $0.writesUngroupedUntil = end } else { $0.getsUngroupedUntil = end } }
    }

    /// For a get that was denied or omitted. Both break up a group, and rights and sizes usually follow folders.
    func exclude(_ request: APIRequest) {
        guard case .get(let key) = request.grouping else { return }
        state.withLock { state in
            if state.excludedFolders.isEmpty { state.excludedUntil = .now + Self.exclusionTime }
            if state.excludedFolders.count < Self.maxExcludedFolders { state.excludedFolders.insert(key.folder) }
        }
    }

    // MARK: Lanes

    /// Waits for a lane, or for the response to a group.
    func join(_ member: GroupMember, _ key: QueueKey, at now: Instant, _ pool: RouterPool) async -> GroupMember.Outcome
    {
        let free: Lane? = state.withLock { state in
            if let index = state.queues.firstIndex(where: { $0.key == key }) {
                guard state.queues[index].waiting.isEmpty, now - state.queues[index].lane.takenAt >= Self.laneTime
                else {
                    add(member, to: &state.queues[index], at: now, pool)
                    return nil
                }
                state.queues.remove(at: index)
            }
            let lane: Lane = state.makeLane(isGroup: false, at: now)
            state.queues.append(Queue(key: key, lane: lane))
            return lane
        }
        if let free { return .alone(free, wasSent: false) }
        return await member.outcome(on: pool.dialer.group, from: key.target)
    }

    private func add(_ member: GroupMember, to queue: inout Queue, at now: Instant, _ pool: RouterPool) {
        if queue.waiting.isEmpty {
            let lane: Lane = queue.lane
            if lane.isGroup {
                let rest = TimeAmount(lane.takenAt + Self.laneTime - now)
                queue.timer = pool.dialer.group.any().scheduleTask(in: rest) { self.release(lane, pool) }
            } else {
                // Calls that begin together must not take a round trip longer than the first of them.
                Task.detached { await self.releaseOnceQuiet(lane, pool) }
            }
        }
        queue.waiting.append(member)
        queue.bytes += member.bytes
        guard CallGroup.isFull(count: queue.waiting.count, bytes: queue.bytes, isWrite: queue.key.isWrite) else {
            return
        }
        let group = CallGroup(queue.takeWaiting(), queue.key, pool)
        Task.detached { await group.send() }
    }

    /// First lets the tasks run that are about to call, so that they can join those that wait.
    private func releaseOnceQuiet(_ lane: Lane, _ pool: RouterPool) async {
        var before: Int = -1
        for _ in 0..<Self.maxYields {
            await Task.yield()
            let count: Int = waitingCount(behind: lane)
            if count == exchange(&before, with: count) { break }
        }
        release(lane, pool)
    }

    private func waitingCount(behind lane: Lane) -> Int {
        state.withLock { state in state.queue(of: lane).map { state.queues[$0].waiting.count } ?? 0 }
    }

    /// Gives the lane to the calls that wait. It does nothing if that has happened already.
    func release(_ lane: Lane, _ pool: RouterPool) {
        let next: (members: [GroupMember], key: QueueKey, lane: Lane)? = state.withLock { state in
            guard let index = state.queue(of: lane) else { return nil }
            let members: [GroupMember] = state.queues[index].takeWaiting()
            guard !members.isEmpty else {
                state.queues.remove(at: index)
                return nil
            }
            let next: Lane = state.makeLane(isGroup: members.count > 1, at: .now)
            state.queues[index].lane = next
            return (members, state.queues[index].key, next)
        }
        guard let (members, key, lane) = next else { return }
        guard lane.isGroup else {
            if !members[0].finish(.alone(lane, wasSent: false)) { release(lane, pool) }
            return
        }
        Task.detached {
            await CallGroup(members, key, pool).send()
            await self.releaseOnceQuiet(lane, pool)
        }
    }
}

extension Data {
    /// The key up to its last slash.
    fileprivate var folder: Data { lastIndex(of: UInt8(ascii: "/")).map { Data(self[...$0]) } ?? Data() }
}
