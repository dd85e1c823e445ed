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
    let founders: StartPlanner.FounderList?

    /// Nil for a node without `-join`.
    init?(_ flags: Flags) throws(StartError) {
        guard flags.main.join != nil else { return nil }
        file = FoundersFile(in: flags.main.dataDir, fileSystem: PosixFileSystem())
        do {
            founders = try file.read().map { [path = file.path] text in
                StartPlanner.FounderList(path: path, addresses: try FlagValues.cluster(String(text[...].trimmed)))
            }
        } catch let error as StorageError {
            throw .flags("\(error)")
        } catch {
            throw .flags("\(file.path): \(error)")
        }
    }

    func removeFileOnceOnRecord(of node: Node, logger: Logger) {
        guard founders != nil else { return }
        let advice = "remove \(file.path) once the cluster runs, or an emptied store could found another"
        let hasStarted = DetachedThread.run { [file] in
            while !node.status.isOnRecord { sleepThread(for: Self.pollInterval) }
            do {
                try file.remove()
            } catch {
                logger.error("\(advice): \(error)")
            }
        }
        if !hasStarted { logger.error("\(advice)") }
    }
}
