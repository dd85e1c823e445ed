import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import VikClient
import VikDB
import VikWire

/// `vikdb lock`: runs a command while holding a cluster-wide lock.
struct LockCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "lock", abstract: "Runs a command while holding a cluster-wide lock.",
        discussion: """
            With this line in the crontab of several machines, the job runs on only one of them, even if their clocks \
            differ:

              vikdb lock nightly -wait 0 -keep 10m -- ./backup.sh

            The lock is a key attached to a lease, which is renewed while the command runs and expires if this machine \
            fails. If the lease cannot be renewed in time or the key is deleted, the command receives SIGTERM, then \
            SIGKILL a fifth of -ttl later, before the lease expires. In a terminal, only the command itself is \
            signalled, not its child processes.

            The command gets a fencing token in the environment variable VIKDB_FENCE: a number that increases with \
            each holder of the lock. A resource that rejects older tokens is safe even from a command that was \
            suspended, or that kept running after vikdb lock was killed.

            The exit status is the command's own, 2 if another client holds the lock, or 4 if the lock was lost or no \
            node responds.
            """)

    @Argument(help: "The key to use as the lock.")
    var name: String

    @Option(
        name: .both("wait"),
        help: .value(
            "time", "How long to wait for the lock, such as 30, 10m or 2h; 0 does not wait. An outage adds -timeout.",
            default: "forever"),
        transform: FlagValues.duration(0...WireLimits.lifetimes.upperBound))
    var wait: UInt64?

    @Option(
        name: .both("keep"),
        help: .value(
            "time",
            "Hold the lock at least this long, even if the command exits sooner (unless this machine fails).",
            default: "0"),
        transform: FlagValues.duration(0...WireLimits.lifetimes.upperBound))
    var keep: UInt64 = 0

    @Option(
        name: .both("ttl"),
        help: .value("time", "How soon the lock expires if this machine fails: 5s to 1h.", default: "30"),
        transform: FlagValues.duration(5_000...3_600_000))
    var ttl: UInt64 = 30_000

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    @Argument(parsing: .postTerminator, help: "The command to run, after --.")
    var command: [String] = []

    func validate() throws {
        guard !command.isEmpty else {
            throw ValidationError("expected a command after --, as in vikdb lock name -- ls")
        }
    }

    private struct Body: Encodable {
        let value: Data
        var lease: UInt64?
        var ttl: Double?
    }

    /// The key that represents a lock.
    private struct Key: Decodable {
        let value: Data
        let version: UInt64
        let lease: UInt64?
        let expiresIn: UInt64?
    }

    func execute() -> Int32 {
        var status: Int32 = 0
        let failure = CommandFailure.report(as: "lock") { () throws(CommandFailure) in
            Subprocess.passOnSignals()
            let path = try keys.path(of: name)
            let client = try cluster.client()
            let (lease, fence) = try take(path, client)
            let start = MonotonicClock.milliseconds
            defer { lease.end(client) }
            try guardKey(path, fence, lease)
            status = try run(with: lease, fence)
            let rest = keep - min(keep, MonotonicClock.milliseconds - start)
            if rest > 0, let trouble = hold(path, fence, client, for: max(rest, WireLimits.lifetimes.lowerBound)) {
                lease.lose(because: trouble)
                StandardError.write(
                    line: "vikdb lock: the command is done, but its lock is kept for \(ttl / 1_000) s at most: "
                        + LogText.escaped(trouble))
            }
        }
        return failure == 0 ? status : failure
    }

    private static let holder = Data(VikClient.lockHolder.utf8)

    /// Waits until the lock is acquired.
    private func take(
        _ path: String, _ client: ClusterClient
    ) throws(CommandFailure) -> (lease: HeldLease, fence: UInt64) {
        let end = wait.map { MonotonicClock.milliseconds + $0 }
        var lease = try HeldLease(milliseconds: ttl, client, cluster)
        var waiting = try KeyWait(cluster)
        var knowsHolder = false
        while true {
            var request = APIRequest(.put, path, json: Body(value: Self.holder, lease: lease.id))
            request.fields = [("If-None-Match", "*")]
            // Safe to retry: if an earlier attempt succeeded, the key has this lease.
            request.mayRepeat = true
            let answer: APIResponse
            do throws(CommandFailure) {
                answer = try client.answer(to: request)
            } catch {
                // The cluster was reachable before, so expect it back. The failed request may also have taken the lock.
                guard mayTryAgain(until: end) else { throw error }
                continue
            }
            var version: UInt64?
            switch answer.status {
            case 200: version = try ClusterClient.decode(Written.self, from: answer.body).version
            case 412:
                let conflict = try ClusterClient.decode(APIResponse.Refusal.self, from: answer.body)
                version = conflict.lease == lease.id ? conflict.version : nil
                guard version == nil else { break }
                let rest = end.map { $0 - min($0, MonotonicClock.milliseconds) }
                if !knowsHolder { nameHolder(path, client, isAwaited: rest != 0) }
                knowsHolder = true
                guard rest != 0 else {
                    lease.end(client)
                    throw CommandFailure("", status: ClusterStatus.conditionFailed)
                }
                _ = waiting.wait(for: path, toLeave: conflict.version ?? 0, atMost: rest)
            // The lease expired during the wait.
            case 404: lease = try HeldLease(milliseconds: ttl, client, cluster)
            case 503 where mayTryAgain(until: end): break
            default: throw ClusterClient.failure(of: answer, to: request)
            }
            guard let version else { continue }
            if lease.millisecondsLeft > ttl / 2 { return (lease, version) }
            // The lease has not been renewed for a while, so it may expire soon.
            lease.end(client)
            lease = try HeldLease(milliseconds: ttl, client, cluster)
        }
    }

    /// Pauses after an error and returns whether to retry. Retries continue slightly past the `-wait` deadline.
    private func mayTryAgain(until end: UInt64?) -> Bool {
        usleep(200_000)
        return end.map { $0 + 5_000 > MonotonicClock.milliseconds } ?? true
    }

    /// Reports who holds the lock. Outside a terminal it reports only problems, because cron would mail the output.
    private func nameHolder(_ path: String, _ client: ClusterClient, isAwaited: Bool) {
        guard let answer = try? client.answer(to: APIRequest(.get, path)), answer.status == 200,
            let key = try? ClusterClient.decode(Key.self, from: answer.body)
        else { return }
        if key.lease == nil, key.expiresIn == nil {
            StandardError.write(
                line: "vikdb lock: the key has no lease or time to live, so it stays locked until it is deleted")
        } else if isatty(STDERR_FILENO) == 1 {
            let holder = LogText.escaped(String(decoding: key.value, as: UTF8.self))
            StandardError.write(line: "vikdb lock: \(holder) has the lock" + (isAwaited ? ", waiting" : ""))
        }
    }

    /// Watches the key in the background. The lock is lost if the key is deleted or overwritten.
    private func guardKey(_ path: String, _ fence: UInt64, _ lease: HeldLease) throws(CommandFailure) {
        let start = try KeyWait(cluster)
        _ = DetachedThread.run {
            var (waiting, version) = (start, fence)
            while !lease.isOver {
                guard let body = waiting.wait(for: path, toLeave: version, atMost: nil) else { continue }
                guard let key = try? ClusterClient.decode(Key.self, from: body), key.lease == lease.id
                else { return lease.lose(because: "another client changed its key") }
                version = key.version
            }
        }
    }

    private func run(with lease: HeldLease, _ fence: UInt64) throws(CommandFailure) -> Int32 {
        let status = try Subprocess.run(command, ["VIKDB_FENCE": Data("\(fence)".utf8)]) {
            let left = lease.millisecondsLeft
            // Leave the command time to stop cleanly.
            guard left < lease.lastMilliseconds else { return nil }
            lease.lose(because: "its lease could not be renewed in time")
            return left == 0 ? SIGKILL : SIGTERM
        }
        if let trouble = lease.trouble {
            throw CommandFailure(
                "the lock was lost because \(trouble); the command was stopped",
                status: ClusterStatus.unavailable)
        }
        return status
    }

    /// Makes the lock outlive this process by `milliseconds`.
    ///
    /// - Returns: the error message, or nil on success.
    private func hold(_ path: String, _ fence: UInt64, _ client: ClusterClient, for milliseconds: UInt64) -> String? {
        var request = APIRequest(
            .put, path, json: Body(value: Self.holder, ttl: Double(milliseconds) / 1_000))
        request.fields = [("If-Match", "\"\(fence)\"")]
        request.mayRepeat = true
        do throws(CommandFailure) {
            let answer = try client.answer(to: request)
            guard answer.status != 200 else { return nil }
            // An earlier attempt may have succeeded.
            let found = try client.answer(to: APIRequest(.get, path))
            let key = found.status == 200 ? try ClusterClient.decode(Key.self, from: found.body) : nil
            if key?.value == Self.holder, key?.expiresIn != nil { return nil }
            throw ClusterClient.failure(of: answer, to: request)
        } catch {
            return error.sentence
        }
    }
}

extension MonotonicClock {
    static var milliseconds: UInt64 { nanoseconds / 1_000_000 }
}

/// Waits for another client to change a key.
private struct KeyWait {
    private static let longest: UInt64 = 30_000
    private static let pause: UInt32 = 200_000

    private let targets: [APITarget]
    private let trust: APITrust?
    private var position = 0

    init(_ cluster: ClusterFlags) throws(CommandFailure) {
        (targets, trust) = try cluster.nodes()
    }

    /// - Returns: the node's response once the key has a different version; nil after a timeout or an error.
    mutating func wait(
        for path: String, toLeave version: UInt64, atMost milliseconds: UInt64?
    ) -> ByteBuffer? {
        let time = min(milliseconds ?? Self.longest, Self.longest)
        var request = APIRequest(.get, path + "?consistency=linearizable&wait=\(max(time / 1_000, 1))")
        request.fields = [("If-None-Match", "\"\(version)\"")]
        do throws(ConnectionError) {
            let client = try APIClient(to: targets[position], trust)
            defer { client.close() }
            client.patienceMilliseconds = time + 5_000
            let answer = try client.send(request)
            if answer.status == 304 { return nil }
            if [200, 404].contains(answer.status) { return try client.body() }
        } catch {}
        position = (position + 1) % targets.count
        usleep(Self.pause)
        return nil
    }
}
