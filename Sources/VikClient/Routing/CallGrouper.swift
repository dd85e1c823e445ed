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

    /// It exists while an exchange holds one of its lanes.
    private struct Queue {
        let key: QueueKey
        /// Oldest first.
        var lanes: [Lane] = []
        var waiting: [GroupMember] = []
        var bytes: Int = 0
        var timer: Scheduled<Void>?

        /// With a second lane, calls that only happen to overlap do not wait. A group takes both, so that the next is
        /// large.
        var hasFreeLane: Bool { lanes.isEmpty || (lanes.count == 1 && !lanes[0].isGroup) }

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
        var deniedFolders: Set<Data> = []
        var deniedUntil: Instant = .now

        mutating func takeLane(ofQueue index: Int, isGroup: Bool, at now: Instant) -> Lane {
            laneCount += 1
            let lane = Lane(number: laneCount, takenAt: now, isGroup: isGroup)
            if isGroup { queues[index].lanes.removeAll(keepingCapacity: true) }
            queues[index].lanes.append(lane)
            return lane
        }

        func queue(of lane: Lane) -> Int? { queues.firstIndex { $0.lanes.contains(lane) } }
    }

    /// An older exchange no longer holds its lane, so a distant or slow node costs no second round trip.
    private static let laneTime: Duration = .milliseconds(10)
    /// How long calls go alone after a node or proxy has rejected a group of their kind.
    private static let ungroupedTime: Duration = .seconds(60)
    /// How long, and for how many folders, gets go alone after one was denied.
    private static let denialTime: Duration = .seconds(10)
    private static let maxDeniedFolders: Int = 64
    /// How often the callers that have just been answered may run before the next group leaves.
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
            guard !state.deniedFolders.isEmpty, case .get(let key) = grouping else { return true }
            if state.deniedUntil <= .now { state.deniedFolders = [] }
            return state.deniedFolders.count < Self.maxDeniedFolders && !state.deniedFolders.contains(key.folder)
        }
    }

    func noteRejection(ofWrites: Bool) {
        let end: Instant = .now + Self.ungroupedTime
        state.withLock { if ofWrites { $0.writesUngroupedUntil = end } else { $0.getsUngroupedUntil = end } }
    }

    /// One key that may not be read fails a whole group of gets, and rights usually follow folders.
    func noteDenial(of request: APIRequest) {
        guard case .get(let key) = request.grouping else { return }
        state.withLock { state in
            if state.deniedFolders.isEmpty { state.deniedUntil = .now + Self.denialTime }
            if state.deniedFolders.count < Self.maxDeniedFolders { state.deniedFolders.insert(key.folder) }
        }
    }

    // MARK: Lanes

    /// Waits for a lane, or for the response to a group.
    func join(_ member: GroupMember, _ key: QueueKey, at now: Instant, _ pool: RouterPool) async -> GroupMember.Outcome
    {
        let free: Lane? = state.withLock { state in
            let index: Int = state.queues.firstIndex { $0.key == key } ?? state.queues.count
            if index == state.queues.count { state.queues.append(Queue(key: key)) }
            if state.queues[index].waiting.isEmpty {
                if !state.queues[index].hasFreeLane, now - state.queues[index].lanes[0].takenAt >= Self.laneTime {
                    state.queues[index].lanes.removeFirst()
                }
                if state.queues[index].hasFreeLane { return state.takeLane(ofQueue: index, isGroup: false, at: now) }
            }
            add(member, to: &state.queues[index], at: now, pool)
            return nil
        }
        if let free { return .alone(free, wasSent: false) }
        return await member.outcome(on: pool.dialer.group, from: key.target)
    }

    private func add(_ member: GroupMember, to queue: inout Queue, at now: Instant, _ pool: RouterPool) {
        if queue.waiting.isEmpty {
            let oldest: Lane = queue.lanes[0]
            let rest = TimeAmount(oldest.takenAt + Self.laneTime - now)
            queue.timer = pool.dialer.group.any().scheduleTask(in: rest) { self.passOn(oldest, pool) }
        }
        queue.waiting.append(member)
        queue.bytes += member.bytes
        guard CallGroup.isFull(count: queue.waiting.count, bytes: queue.bytes, isWrite: queue.key.isWrite) else {
            return
        }
        let group = CallGroup(queue.takeWaiting(), queue.key, pool)
        Task.detached { await group.send() }
    }

    /// Call this at the end of a lone exchange.
    func release(_ lane: Lane, _ pool: RouterPool) {
        guard waitingCount(behind: lane) > 0 else { return passOn(lane, pool) }
        Task.detached { await self.releaseOnceQuiet(lane, pool) }
    }

    /// The callers that were just answered get a moment to join those that wait. Otherwise the same callers would take
    /// turns for ever, and each would need two round trips.
    private func releaseOnceQuiet(_ lane: Lane, _ pool: RouterPool) async {
        var before: Int = -1
        for _ in 0..<Self.maxYields {
            await Task.yield()
            let count: Int = waitingCount(behind: lane)
            if count == exchange(&before, with: count) { break }
        }
        passOn(lane, pool)
    }

    private func waitingCount(behind lane: Lane) -> Int {
        state.withLock { state in state.queue(of: lane).map { state.queues[$0].waiting.count } ?? 0 }
    }

    /// Gives the lane to the calls that wait. It does nothing if that has happened already.
    private func passOn(_ lane: Lane, _ pool: RouterPool) {
        let next: (members: [GroupMember], key: QueueKey, lane: Lane)? = state.withLock { state in
            guard let index = state.queue(of: lane) else { return nil }
            state.queues[index].lanes.removeAll { $0 == lane }
            let members: [GroupMember] = state.queues[index].takeWaiting()
            guard !members.isEmpty else {
                if state.queues[index].lanes.isEmpty { state.queues.remove(at: index) }
                return nil
            }
            return (
                members, state.queues[index].key, state.takeLane(ofQueue: index, isGroup: members.count > 1, at: .now)
            )
        }
        guard let (members, key, lane) = next else { return }
        guard lane.isGroup else {
            if !members[0].finish(.alone(lane, wasSent: false)) { passOn(lane, pool) }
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
