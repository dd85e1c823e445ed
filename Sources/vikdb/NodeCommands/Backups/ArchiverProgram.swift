import CVikLinux
@preconcurrency import Glibc
import Logging
import NIOCore
import Synchronization
import VikClientCommands
import VikPlatform
import VikStoreTools
import VikWire

/// `vikdb backup -follow`: runs an ``Archiver`` on three threads until a signal stops it.
enum ArchiverProgram {
    /// How long a thread sleeps when nothing is due.
    private static let idlePause: TimeAmount = .milliseconds(50)
    /// How long the last entries may take to be stored.
    private static let stopLimit: TimeAmount = .seconds(20)
    /// Signals this close together are one request to stop. `timeout` sends its signal twice, to the command and then
    /// to its process group.
    private static let duplicateSignalWindow: TimeAmount = .seconds(1)
    /// glibc's initial value. Unless it is set, it rises, and each thread's arena then keeps the buffers of a backup.
    private static let mmapThreshold: Int32 = 128 << 10
    private static let firstSignalTime: Mutex<MonotonicInstant?> = Mutex(nil)
    private static let log = ArchiverLog()

    static func run(from source: any ArchiveSource, to location: ArchiveLocation, options: ArchiveOptions)
        throws(CommandFailure)
    {
        mallopt(M_MMAP_THRESHOLD, mmapThreshold)
        try location.prepareForWriting()
        let archiver = Archiver(
            from: source, to: location.storage, options: options, seed: .random(in: .min ... .max),
            clock: { (.nanoseconds(MonotonicClock.now.nanoseconds), WallClock.now) }, notify: log.note)
        try Signals.handle([SIGINT, SIGTERM, SIGHUP]) { _ in stop(archiver, at: location) }
        for worker in [Archiver.Worker.fetching, .upkeep] {
            let isStarted = DetachedThread.run {
                while true { work(worker, of: archiver, at: location) }
            }
            guard isStarted else { throw CommandFailure("cannot start a thread", status: EX_OSERR) }
        }
        while !archiver.hasStopped { work(.storing, of: archiver, at: location) }
        abandonWork(at: location)
        guard archiver.isComplete, let index = archiver.restorable else {
            throw CommandFailure(shortfall(of: archiver))
        }
        ArchiverLog.write(.info, "stopped; the archive reaches version \(index)")
    }

    private static func work(_ worker: Archiver.Worker, of archiver: Archiver, at location: ArchiveLocation) {
        do throws(ArchiveError) {
            let didWork = try archiver.takeStep(of: worker)
            if !didWork { sleepThread(for: idlePause) }
        } catch {
            fail("\(error)", at: location)
        }
    }

    private static func abandonWork(at location: ArchiveLocation) {
        log.ignoreFailures()
        RcloneProcess.terminateAll()
        (location.storage.base as? DirectoryStorage)?.removePartialFiles()
    }

    private static func fail(_ reason: String, at location: ArchiveLocation) {
        abandonWork(at: location)
        StandardError.end("vikdb backup: \(LogText.escaped(reason))", status: 1)
    }

    private static func shortfall(of archiver: Archiver) -> String {
        "stopped while the archive may lack the newest writes"
            + (archiver.restorable.map { "; it reaches version \($0)" } ?? "")
    }

    /// Handles a signal. The first one lets the archiver finish within ``stopLimit``; a later one ends the program.
    private static func stop(_ archiver: Archiver, at location: ArchiveLocation) {
        let now = MonotonicClock.now
        if let first = firstSignalTime.withLock({ $0 }) {
            if now - first > duplicateSignalWindow { fail(shortfall(of: archiver), at: location) }
            return
        }
        firstSignalTime.withLock { $0 = now }
        archiver.stop()
        _ = DetachedThread.run {
            sleepThread(for: stopLimit)
            fail(shortfall(of: archiver), at: location)
        }
    }
}
