import VikDB
import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// The node lifecycle: start, turns of the loop, pause, stop, crash.
extension Simulation {
    private static let tick: UInt64 = 10_000

    // MARK: Start

    package func startAll() {
        for node in nodes {
            let delay = profile.founders[node.position]?.delay ?? 0
            schedule(after: delay + draw(0...50_000)) { [unowned self] in start(node) }
        }
    }

    /// Opens the node's stores as production does, and begins to run it.
    func start(_ node: SimulatedNode) {
        // A spare does not start before it is a member: until then it would only ask for its identity.
        guard node.process == nil, violation == nil, node.member != .none else { return }
        node.isRestartDue = false
        replaceOlderCopy(of: node)
        if isFaulty, profile.faults.contains(.crash), node.rollback == nil, chance(10) { crashInRecovery(node) }
        judging(node) { run(node) }
    }

    private func run(_ node: SimulatedNode) {
        let segmentsBefore = segmentFiles(node.disk)
        do throws(StorageError) {
            let stores = try LockedStore.open(
                walDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: node.disk, using: &random)
            let opened = try open(node)
            let isFirstStart = segmentsBefore == 0
            if !isFirstStart {
                coverage[.restarts] += 1
                if segmentFiles(node.disk) > segmentsBefore { coverage[.tornTail] += 1 }
                if opened.state.lastIndex > opened.engine.appliedIndex { coverage[.logReplayed] += 1 }
            }
            if !isUnchecked { checkRecovered(opened, of: node, stores.id) }
            node.store = stores.id
            guard let own = try identify(node, store: stores.id, opened) else {
                // The next attempt opens the stores again.
                node.disk = node.disk.copy()
                return
            }
            let isForgetful = profile.http != nil && node.position == 0
            let process = SimulatedProcess(
                number: makeProcessNumber(), node: node, as: own, flags(of: node), stores: stores,
                opened: opened, hasRootToken: node.position == 0 && profile.http?.hasRootToken == true,
                options: isForgetful ? hostility.nodeOptions.withoutHistory : hostility.nodeOptions,
                seed: random.next(),
                clock: makeClock(), wallClock: profile.http == nil ? exactWallClock : makeWallClock())
            node.process = process
            node.hasRun = true
            if node.isFormer {
                process.successorRepliesAt = now + draw(0...900_000)
                process.firstSecondEndsAt = now + 1_000_000
            }
            process.gateway = profile.http.map { SimulatedGateway(of: process, $0.gateway, in: self) }
            trace.note(
                2, UInt64(node.position), process.shell.core.term.rawValue, process.shell.core.lastIndex.rawValue,
                text:
                    "\(node.nodeName) starts: term \(process.shell.core.term), log to \(process.shell.core.lastIndex), "
                    + "engine to \(process.engine.appliedIndex)")
            afterTurn(process)
            scheduleTick(process)
            scheduleFoundersRemoval(by: process)
            scheduleConnecting(process, after: draw(0...5_000))
        } catch .retired where node.isFormer {
            coverage[.retiredStoresRejected] += 1
        } catch .full where node.disk.capacity < .max {
            // The node exits with that error, and its operator frees some space.
            node.disk.capacity = .max
            scheduleStart(of: node, after: 100_000)
        } catch {
            if !noticeOlderLog(of: node, error) { fail("\(node.nodeName) cannot open its stores: \(error)") }
        }
    }

    private var exactWallClock: (() -> UnixTime)? {
        guard profile.logsTime else { return nil }
        return { [unowned self] in UnixTime(seconds: 1_800_000_000 + now / 1_000_000) }
    }

    func open(_ node: SimulatedNode) throws(StorageError) -> OpenedNode {
        try OpenedNode.open(
            logDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
            fileSystem: node.disk, logOptions: profile.logOptions, engineOptions: profile.engineOptions)
    }

    /// Interrupts the opening of the stores with a power loss at a random call.
    private func crashInRecovery(_ node: SimulatedNode) {
        node.disk.crashAfter(calls: Int.random(in: 0..<40, using: &random))
        do throws(StorageError) {
            _ = try LockedStore.open(
                walDirectory: SimulatedNode.logDirectory, tableDirectory: SimulatedNode.tableDirectory,
                fileSystem: node.disk, using: &random)
            _ = try open(node)
        } catch .retired where node.isFormer {
            coverage[.retiredStoresRejected] += 1
        } catch {
            let isExpected = node.disk.hasReachedCrashPoint || node.disk.capacity < .max
            if !isExpected { fail("\(node.nodeName) cannot open its stores: \(error)") }
        }
        if node.disk.hasReachedCrashPoint { coverage[.crashInRecovery] += 1 }
        node.disk.crash(keep: drawKeep(), using: &random)
    }

    private func segmentFiles(_ disk: MemoryFileSystem) -> Int {
        guard let names = try? disk.list(SimulatedNode.logDirectory) else { return 0 }
        return names.count { $0.hasSuffix(".log") }
    }

    private func scheduleTick(_ process: SimulatedProcess) {
        // Real timers occasionally fire late.
        let late = isFaulty && chance(2) ? draw(0...20_000) : 0
        at(process, after: Self.tick + late) { [unowned self] in
            arrive(.tick, at: process)
            scheduleTick(process)
        }
    }

    /// Schedules an action that runs only if the process is still alive, and is deferred while it is paused.
    func at(_ process: SimulatedProcess, after delay: UInt64, _ action: @escaping () -> Void) {
        schedule(after: delay) { [unowned self] in runIn(process, action) }
    }

    private func runIn(_ process: SimulatedProcess, _ action: @escaping () -> Void) {
        guard process.node.process === process else { return }
        if process.node.isPaused {
            process.node.kept.append { [unowned self] in runIn(process, action) }
        } else {
            action()
        }
    }

    // MARK: Turns of the loop

    /// Delivers an input to the node's loop. Inputs that arrive before the next turn are handled together.
    func arrive(_ input: NodeInput, at process: SimulatedProcess) {
        process.inputs.append(input)
        scheduleTurn(of: process)
    }

    func scheduleTurn(of process: SimulatedProcess) {
        guard !process.isTurnDue else { return }
        process.isTurnDue = true
        at(process, after: draw(0...60)) { [unowned self] in turn(process) }
    }

    private func turn(_ process: SimulatedProcess) {
        process.isTurnDue = false
        let inputs = process.inputs
        process.inputs = []
        for input in inputs {
            if case .job(.fetched(let entries, _)) = input, !entries.isEmpty { coverage[.fetches] += 1 }
            if case .job(.applied(let run)) = input { checkEarlyReplies(of: process, against: run) }
            process.shell.handle(input)
        }
        process.shell.pump()
        afterTurn(process)
    }

    func afterTurn(_ process: SimulatedProcess) {
        judging(process.node) { takeOutput(of: process) }
    }

    /// Collects the shell's output from a turn, and checks the node's new state.
    private func takeOutput(of process: SimulatedProcess) {
        let core = process.shell.core
        trace.note(
            3, UInt64(process.node.position), core.term.rawValue, core.commit.rawValue, core.lastIndex.rawValue,
            process.shell.applied.rawValue,
            core.isLeader ? 1 : 0,
            text: "\(process.node.nodeName) term \(core.term) commit \(core.commit) last \(core.lastIndex) applied "
                + "\(process.shell.applied) \(core.role)")
        for (message, member) in process.takeMessages() { send(message, from: process, to: member) }
        if let (member, reason) = process.rejections.first {
            fail("\(process.node.nodeName) refuses \(node(member)?.nodeName ?? "\(member)"): \(reason)")
        }
        observe(process)
        checkEarlyReplies(of: process)
        followSnapshotWishes(of: process)
        dropFormerPeers(of: process)
        followAddresses(of: process)
        if !process.node.isFormer { staff() }
        queueJobs(of: process)
        // The loop posts to itself too.
        for input in process.inbox.posted.takeAll() {
            at(process, after: draw(0...200)) { [unowned self] in arrive(input, at: process) }
        }
        takeReplies()
        process.gateway?.wake()
        if let failure = process.shell.failure {
            if case .retired = failure {
                retire(process.node, because: failure)
            } else if isUnchecked {
                if case .otherHistory? = core.storeLoss { coverage[.otherHistoriesFound] += 1 }
                crash(process.node, restartAfter: nil)
            } else if case .rolledBack = failure, process.node.rollback != nil {
                noticeRollback(of: process, failure)
            } else if process.node.expectsFailure || (process.hasHadReadFault && core.isInstalling) {
                // A node that cannot read back the snapshot that it is installing has neither state to go on with.
                exitAfterDiskError(process)
            } else {
                fail("\(process.node.nodeName) stopped: \(failure)")
            }
        } else if process.shell.isClosed {
            coverage[.cleanStops] += 1
            end(process, keep: .all, restartAfter: draw(10_000...500_000))
        } else if isFaulty, core.isInstalling, profile.faults.contains(.crash), chance(10) {
            // Random crashes rarely hit such a short window.
            crash(process.node, restartAfter: draw(10_000...300_000))
        }
    }

    // MARK: Stops and crashes

    func drawKeep() -> MemoryFileSystem.Keep {
        [.none, .all, .random, .random].randomElement(using: &random)!
    }

    /// Power loss, at once or in the middle of a job.
    package func crash(_ node: SimulatedNode, keep: MemoryFileSystem.Keep? = nil, restartAfter delay: UInt64?) {
        guard let process = node.process else { return }
        coverage[.crashes] += 1
        if process.shell.core.isInstalling { coverage[.crashInInstall] += 1 }
        let busy = process.lanes.filter { !$0.running.isEmpty }
        if let lane = busy.randomElement(using: &random), chance(60) {
            coverage[.crashInsideJob] += 1
            node.disk.crashAfter(calls: Int.random(in: 0..<6, using: &random))
            lane.running.removeFirst().run()
        }
        end(process, keep: keep ?? drawKeep(), restartAfter: delay)
    }

    /// Usually a service manager starts the node again, on the same page cache. Sometimes the machine fails too.
    private func exitAfterDiskError(_ process: SimulatedProcess) {
        coverage[.diskErrors] += 1
        let delay = draw(10_000...300_000)
        guard chance(70) else { return crash(process.node, restartAfter: delay) }
        coverage[.pageCacheKept] += 1
        end(process, keep: nil, restartAfter: delay)
    }

    /// - Parameter keep: what survives the power loss; nil if only the process ends.
    func end(_ process: SimulatedProcess, keep: MemoryFileSystem.Keep?, restartAfter delay: UInt64?) {
        let node = process.node
        let kept = keep.map { "\($0)" } ?? "the page cache"
        trace.note(5, UInt64(node.position), text: "\(node.nodeName) ends, keeping \(kept)")
        // Responses that have already left the node still count.
        takeReplies()
        node.claims.noteEnd(of: process)
        node.process = nil
        node.isPaused = false
        node.kept = []
        node.expectsFailure = false
        abandonRequests(at: process)
        process.gateway.take()?.shutDown()
        for other in nodes {
            guard let peer = other.process, peer.connected[node.position] == process.number else { continue }
            if peer.snapshotLinks[node.position]?.target == process.number {
                at(peer, after: draw(0...5_000)) { [unowned self] in
                    if peer.snapshotLinks[node.position]?.target == process.number {
                        cutSnapshotLink(of: peer, to: node)
                    }
                }
            }
            disconnect(peer, from: node, after: draw(0...5_000))
        }
        if let keep { node.disk.crash(keep: keep, using: &random) }
        // Detach the disk, so that the process cannot clean it up when its last reference is released.
        node.disk = node.disk.copy()
        restoreOriginal(of: node)
        if let delay { scheduleStart(of: node, after: delay) }
    }

    func scheduleStart(of node: SimulatedNode, after delay: UInt64) {
        node.isRestartDue = true
        schedule(after: delay) { [unowned self] in if node.isRestartDue { start(node) } }
    }

    package func pause(_ node: SimulatedNode) {
        guard node.process != nil, !node.isPaused else { return }
        coverage[.pauses] += 1
        trace.note(6, UInt64(node.position), text: "\(node.nodeName) is paused")
        node.isPaused = true
        node.pauseCount += 1
    }

    package func resume(_ node: SimulatedNode) {
        guard node.isPaused else { return }
        trace.note(7, UInt64(node.position), text: "\(node.nodeName) goes on")
        node.isPaused = false
        let kept = node.kept
        node.kept = []
        // Inputs queued during the pause arrive either in one burst or as fast as they are read.
        let isBurst = chance(50)
        for action in kept { schedule(after: isBurst ? 0 : draw(0...500), action) }
    }

    /// The node loses its disk and restarts with an empty one.
    package func wipe(_ node: SimulatedNode, restartAfter delay: UInt64?) {
        coverage[.wipes] += 1
        crash(node, restartAfter: delay)
        trace.note(8, UInt64(node.position), text: "\(node.nodeName) loses its disk")
        // An older copy is never reused.
        if node.store != .zero, node.rollback == nil {
            node.formerStore = ShelvedStore(disk: node.disk, store: node.store, claims: node.claims)
        }
        node.disk = MemoryFileSystem()
        node.store = .zero
        node.claims = Claims()
        node.isTrusted = false
        node.hasLostDisk = true
        node.rollback = nil
    }

    /// Swaps the node's current disk with the one it lost, as when a replaced machine or an unmounted volume comes
    /// back. Repeated calls alternate between the two.
    package func bringBack(_ node: SimulatedNode, restartAfter delay: UInt64?) {
        guard let former = node.formerStore else { return }
        coverage[.zombies] += 1
        if node.process != nil { crash(node, restartAfter: delay) }
        trace.note(19, UInt64(node.position), text: "\(node.nodeName) has its former disk again")
        node.formerStore =
            node.store == .zero ? nil : ShelvedStore(disk: node.disk, store: node.store, claims: node.claims)
        node.disk = former.disk
        node.store = former.store
        node.claims = former.claims
        node.isTrusted = false
        node.hasLostDisk = oracle.configuration?.member(node.member)?.store != former.store
    }
}
