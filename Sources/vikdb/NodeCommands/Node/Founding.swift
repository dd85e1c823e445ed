import Logging
import NIOCore
import VikClientCommands
import VikCommandLine
import VikDB
import VikPlatform
import VikService
import VikWire

/// Lets a node with `-join` found a cluster, once, if `vikdb setup install` has left it a ``FoundersFile``.
struct Founding {
    private static let pollInterval: TimeAmount = .milliseconds(20)

    private let file: FoundersFile
    private let founders: [HostPort]?
    /// `-bootstrap-without`
    private let absent: [HostPort]

    /// Nil for a node without `-join`.
    init?(_ flags: Flags) throws(StartError) {
        guard flags.main.join != nil else { return nil }
        file = FoundersFile(in: flags.main.dataDir, fileSystem: PosixFileSystem())
        absent = Array(flags.replication.bootstrapWithout.joined())
        do {
            founders = try file.read().map { try FlagValues.cluster(String($0[...].trimmed)) }
        } catch let error as StorageError {
            throw .flags("\(error)")
        } catch {
            throw .flags("\(file.path): \(error)")
        }
    }

    /// Makes the list stand for `-cluster`. Call it only for a store without entries.
    func apply(to settings: inout NodeSettings, logger: Logger) throws(StartError) {
        // An earlier run has learned that the cluster exists.
        guard case .joining(let join) = settings.replication?.start, !join.asksAlways else { return }
        guard let founders else {
            guard absent.isEmpty else { throw .flags("-bootstrap-without needs -cluster") }
            return logger.notice(
                """
                this node has no data, and serves nothing until it has joined its cluster. If it had data, check that \
                its disk is mounted; see docs/disaster-recovery.md
                """)
        }
        for address in absent where !founders.contains(address) {
            throw .flags("-bootstrap-without \(address) is not an entry in \(file.path)")
        }
        var start = NodeSettings.Founders(cluster: founders, port: join.port, advertised: join.advertised)
        start.bootstrapWithout = absent
        settings.replication?.start = .bootstrap(start)
    }

    func removeFileAfterFirstEntry(of node: Node, logger: Logger) {
        guard founders != nil else { return }
        let advice = "remove \(file.path) once the cluster runs, or an emptied store could found another"
        let hasStarted = DetachedThread.run { [file] in
            do {
                while try !file.removeIfUsed(appliedIndex: node.status.appliedIndex) {
                    sleepThread(for: Self.pollInterval)
                }
            } catch {
                logger.error("\(advice): \(error)")
            }
        }
        if !hasStarted { logger.error("\(advice)") }
    }
}
