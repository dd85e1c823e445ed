import Glibc
import Logging
import Synchronization
import VikClientCommands
import VikDB
import VikNode
import VikPlatform
import VikTransport
import VikWire

/// Runs a node until a signal or a failure stops it.
enum NodeProgram {
    /// Set once the flags are parsed.
    private static let logFormat = Mutex(LogFormat.text)
    /// Nil unless a service manager started the process.
    private static let manager = ServiceManager()

    /// - Parameters:
    ///   - signals: blocked before the flags were read, so that an early SIGHUP does not kill the process.
    ///   - notes: warnings to log about the configuration file and the environment.
    static func run(_ flags: Flags, _ signals: TerminationSignals, notes: [String]) -> Never {
        // After re-executing itself, the process would otherwise be called "exe".
        nameThread("vikdb")
        logFormat.withLock { $0 = flags.logging.logFormat }
        let logger = Logger(
            label: "vikdb",
            factory: { _ in LineLogHandler(level: flags.logging.logLevel, format: flags.logging.logFormat) })
        for note in notes { logger.warning("\(note)") }
        manager?.starts()
        let termination = Mutex(Termination())
        let started: Node?
        let reloading: Reloading
        let hostCheck: CertificateHostWarning
        var settings: NodeSettings
        do throws(StartError) {
            let credentials = try flags.credentials()
            for warning in credentials.warnings { logger.warning("\(warning)") }
            hostCheck = CertificateHostWarning(flags.main, credentials.api, logger: logger)
            reloading = Reloading(credentials.files, logger: logger) { [hostCheck] in hostCheck.fileReloaded($0) }
            settings = flags.settings(credentials)
            let descriptors = DescriptorLimit.raised()
            settings.gateway.maxConnections = try descriptors.connections(
                wanted: flags.limits.maxConnections, httpThreads: settings.httpThreads, logger: logger)
            settings.engine.maxOpenTables += descriptors.extraTables(
                connections: settings.gateway.maxConnections, httpThreads: settings.httpThreads)
            let memory = MemoryBudget(settings.engine)
            memory.warnIfAboveLimit(logger)
            memory.startTrimming()
            let founding = try Founding(flags)
            started = try start(settings, founding, signals, reloading, logger) { restart in
                termination.withLock { termination in
                    termination.restart = restart
                    // While the node is stopping nobody waits for signals, so one would kill the process.
                    if !termination.isStopping { signals.end() }
                }
            }
            if let started {
                founding?.removeFileOnceOnRecord(of: started, logger: logger)
                logger.notice(
                    "opened the store",
                    metadata: ["wal_path": "\(settings.logDirectory)", "sstable_dir": "\(settings.tableDirectory)"])
            }
        } catch {
            if case .storage(let failure) = error { exitIfFailed(failure, flags, hasRun: false) }
            reject("\(error)", status: error.exitStatus)
        }
        guard let node = started else { StandardError.end(status: EXIT_SUCCESS) }
        announce(node, flags, settings, logger)
        hostCheck.nodeStarted(as: node.identity.member)
        StandardError.drain()
        manager?.serves { node.health }

        node.onEnd { error in
            guard let error else { return }
            termination.withLock { termination in
                termination.failure = error
                if !termination.isStopping { signals.end() }
            }
        }
        let signal = signals.wait {
            reloading.ask()
            node.api.auditLog?.reopen()
        }
        let restart = termination.withLock { termination in
            termination.isStopping = true
            return termination.restart
        }
        let isReplaced = restart != nil
        exitIfFailed(termination.withLock { $0.failure }, flags, hasRun: true)
        if !isReplaced {
            signals.restoreDefaults()
            logger.notice("stopping", metadata: ["signal": "\(signal)"])
        }
        manager?.end(isForGood: !isReplaced)
        let unfinished = node.stop()
        exitIfFailed(termination.withLock { $0.failure }, flags, hasRun: true)
        guard unfinished.isEmpty else {
            reject("stopped without waiting for \(unfinished.joined(separator: ", "))", status: EXIT_FAILURE)
        }
        if let restart { startAnew(passing: restart) }
        logger.notice("stopped")
        StandardError.end(status: EXIT_SUCCESS)
    }

    /// Re-executes the program with the same flags. A signal that arrives meanwhile stops the new program.
    ///
    /// Call this only after a complete stop: exec waits for threads blocked on disk I/O, and NIO's sockets would be
    /// inherited.
    private static func startAnew(passing restart: StartPlanner.Restart) -> Never {
        StandardError.drain()
        SelfRestart.start(passing: restart)
        reject("cannot restart: \(errorText(errno))", status: EXIT_FAILURE)
    }

    /// Opens the stores and starts the node. Returns nil if a signal came while the node was waiting to join a cluster.
    private static func start(
        _ settings: NodeSettings, _ founding: Founding?, _ signals: TerminationSignals, _ reloading: Reloading,
        _ logger: Logger,
        whenReplaced: @escaping @Sendable (StartPlanner.Restart) -> Void
    ) throws(StartError) -> Node? {
        let stores = try signals.endingWhile { () throws(StartError) in
            try OpenedStores.open(settings, logger: logger)
        }
        var planner: StartPlanner = stores.planner(settings)
        planner.founders = founding?.founders
        planner.restart = SelfRestart.passedOn
        let api = try signals.endingWhile { () throws(StartError) in try ClientAPI.bind(settings, logger: logger) }
        var reply: JoinedMember?
        while true {
            switch try signals.endingWhile({ [planner, reply] () throws(StartError) in try planner.plan(reply: reply) })
            {
            case .ask(let question):
                api.serve(WaitingNode(nodeName: question.nodeName), announcedAs: nil)
                manager?.serves { (true, false, "waiting until the cluster knows this node") }
                let outcome: JoinOutcome = join(question, settings, store: stores.store, signals, logger) {
                    reloading.ask()
                    api.auditLog?.reopen()
                }
                switch outcome {
                case .joined(let joined): reply = joined
                case .timedOut: planner.noteTimeout()
                case .stopped: return nil
                }
            case .standalone(let own), .found(let own), .resume(let own):
                let serving = OneTimeEvent()
                return try signals.endingWhile(until: serving) { () throws(StartError) in
                    try Node.start(
                        settings, as: own, stores: stores, api: api, logger: logger, whenReplaced: whenReplaced,
                        beforeServing: { serving.signal() })
                }
            }
        }
    }

    private enum JoinOutcome {
        case joined(JoinedMember)
        case timedOut
        /// By a signal.
        case stopped
    }

    /// Asks the cluster for this node's member id.
    private static func join(
        _ question: JoinQuestion, _ settings: NodeSettings, store: StoreID, _ signals: TerminationSignals,
        _ logger: Logger,
        whenHungUp: () -> Void
    ) -> JoinOutcome {
        if question.mayLackDisk {
            logger.notice(
                """
                this node has no data, and serves nothing until it has joined its cluster. If it had data, check that \
                its disk is mounted; see docs/disaster-recovery.md
                """)
        }
        let request = JoinRequest(store: store, nodeName: question.nodeName)
        var options = TransportOptions(seed: .random(in: .min ... .max))
        options.credentials = settings.replication?.credentials
        let answer = Mutex(JoinOutcome.stopped)
        let joining = Joining(question, request, options: options, logger: logger) { joined in
            answer.withLock { $0 = .joined(joined) }
            signals.end()
        } whenTimedOut: {
            answer.withLock { $0 = .timedOut }
            signals.end()
        }
        let signal = signals.wait(whenHungUp: whenHungUp)
        joining.stop()
        // A signal that came at the same time as the reply is still pending, and stops the node once it has started.
        let outcome: JoinOutcome = answer.withLock { $0 }
        switch outcome {
        case .joined(let joined): logger.notice("the cluster knows this node", metadata: ["member": "\(joined.id)"])
        case .timedOut:
            logger.notice("no member has replied, and this node's removal may not be committed: resuming as a member")
        case .stopped: logger.notice("stopped before the node was a member", metadata: ["signal": "\(signal)"])
        }
        return outcome
    }

    private struct Termination {
        var isStopping = false
        /// Set if the node's member id or address turns out to be wrong.
        var restart: StartPlanner.Restart?
        var failure: StorageError?
    }

    /// Ends the process with the reason as its last line.
    private static func reject(_ sentence: String, status: Int32) -> Never {
        let format = logFormat.withLock(\.self)
        if format == .json { StandardError.end(format.line("critical", sentence), status: status) }
        StandardError.reject(sentence, status: status)
    }

    private static func exitIfFailed(_ failure: StorageError?, _ flags: Flags, hasRun: Bool) {
        guard let failure else { return }
        if hasRun {
            CheckRecord.noteFailure(failure, in: flags.directories.walPath, at: WallClock.now, PosixFileSystem())
        }
        let (message, status) = StoreFailure.record(failure, in: flags.directories)
        reject(message, status: status)
    }

    private static func announce(_ node: Node, _ flags: Flags, _ settings: NodeSettings, _ logger: Logger) {
        let member = node.identity.member
        if let address = member.address {
            logger.notice(
                "Cluster mode enabled", metadata: ["node_id": "\(member.nodeName)", "replication": "\(address)"])
        }
        let port: Int = node.api.port ?? flags.main.addr.port
        var fields: Logger.Metadata = ["addr": "\(flags.main.addr)", "port": "\(port)"]
        if node.isLocal {
            fields["serves"] = "this machine only; for others too, use -addr 0.0.0.0:\(port)"
        } else if node.isOpen, flags.security.tlsClientCAFile == nil, !flags.main.addr.isLoopback {
            let reason: String = settings.reasonToServeOthers(at: nil) ?? "it has members on other machines"
            fields["serves"] = "every machine that can reach it, unless tokens are enforced, because \(reason)"
        }
        logger.notice("API listening", metadata: fields)
    }
}

extension StartError {
    fileprivate var exitStatus: Int32 {
        switch self {
        case .flags: EX_USAGE
        case .storage, .full, .listen, .descriptors: EXIT_FAILURE
        }
    }
}

/// Re-executes the program when the node's member id or address turns out to be wrong. What it has learned is passed in
/// the environment, so that the flags stay as the operator wrote them.
enum SelfRestart {
    /// Holds the members to ask, and then any new address and its index, separated by spaces.
    private static let variable = "VIKDB_MEMBERS_TO_ASK"

    /// What the previous program has passed on, if there was one.
    static var passedOn: StartPlanner.Restart {
        let text: String = getenv(variable).map { String(cString: $0) } ?? ""
        let fields: [String] = text.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        var restart = StartPlanner.Restart()
        restart.membersToAsk = fields[0].split(separator: ",").compactMap { try? HostPort.parse(String($0)) }
        if fields.count == 3, let address = try? HostPort.parse(fields[1]), let index = UInt64(fields[2]) {
            restart.move = OwnMove(address: address, index: LogIndex(rawValue: index))
        }
        return restart
    }

    /// Returns only if it fails; `errno` says why.
    static func start(passing restart: StartPlanner.Restart) {
        let members: String = restart.membersToAsk.map(\.description).joined(separator: ",")
        // Avoid setenv: a DNS lookup still blocked on another thread may be reading the current environment.
        let own = strdup("\(variable)=\(members)" + (restart.move.map { " \($0.address) \($0.index)" } ?? ""))
        var environment: [UnsafeMutablePointer<CChar>?] = [own]
        var next = environ
        while let text = next.pointee {
            if strncmp(text, variable + "=", variable.utf8.count + 1) != 0 { environment.append(text) }
            next += 1
        }
        let arguments = Arguments.all.map { argument in
            (argument + [0]).withUnsafeBytes { strdup($0.bindMemory(to: CChar.self).baseAddress!) }
        }
        execve("/proc/self/exe", arguments + [nil], environment + [nil])
    }
}

/// The end of a node whose store has failed, retired or been found to be rolled back.
enum StoreFailure {
    /// The service has it in `RestartPreventExitStatus`.
    private static let retirementStatus: Int32 = EX_CONFIG

    /// Marks the store if no node may start on it again.
    ///
    /// - Returns: the node's last message, and its exit status.
    static func record(_ failure: StorageError, in directories: DataDirectories) -> (message: String, status: Int32) {
        var message = failure.withRemedy
        do {
            try LockedStore.preventRestart(
                after: failure, walDirectory: directories.walPath, tableDirectory: directories.sstableDir,
                fileSystem: PosixFileSystem())
        } catch {
            message += ". The store could not be marked (\(error)), so do not start a node on it"
        }
        guard case .retired = failure else { return (message, EXIT_FAILURE) }
        let store = StoreReplacement(logDirectory: directories.walPath, tableDirectory: directories.sstableDir)
        let advice =
            "The data stays, and vikdb dump reads its files. To rejoin, start the node again, with the recovered "
            + "node in -join and without -cluster, after moving the data aside: "
            + store.command(movingInto: "retired-\(WallClock.now.seconds)")
        return ("\(message). \(advice)", retirementStatus)
    }
}
