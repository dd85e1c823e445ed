import FoundationEssentials
import Glibc
import Synchronization
import VikDB

/// The command that `vikdb watch` runs for each change.
struct ChangeHandler {
    private static let retryPause = Duration.milliseconds(200)
    /// The running command; 0 if there is none.
    private static let child = Mutex<pid_t>(0)

    private let command: [[UInt8]]
    private let keyEncoding: KeyEncoding
    /// A command that was missing from the start is misspelled, and one that has never started is broken.
    private let hasExisted: Bool
    private var hasStarted = false

    /// From now on, a signal that terminates this process terminates the command and its descendants too.
    init(_ command: [[UInt8]], _ keyEncoding: KeyEncoding) throws(CommandFailure) {
        self.command = command
        self.keyEncoding = keyEncoding
        hasExisted = (try? Launch.locate(command[0])) != nil
        try Signals.handle([SIGTERM, SIGHUP, SIGINT]) { signal in
            Self.child.withLock { child in
                if child != 0, signal.number != SIGINT || !signal.isFromTerminal {
                    ProcessTree.signal(signal.number, toTreeOf: child)
                }
                Signals.die(by: signal.number)
            }
        }
    }

    private var name: String { LogText.escaped(String(decoding: command[0], as: UTF8.self)) }

    /// Blocks while the command runs.
    nonisolated(nonsending) mutating func run(for event: WatchEvent) async throws {
        var launch = Launch(arguments: command)
        launch.variables = ["VIKDB_EVENT": Array(event.name.rawValue.utf8), "VIKDB_ID": Array("\(event.id)".utf8)]
        if let key = event.key {
            // Without the key, or with a part of it, a script could act on the wrong thing.
            guard keyEncoding != .text || !key.contains(0) else {
                return StandardError.write(
                    line: "vikdb watch: skipped \(keyEncoding.text(of: key)) at entry \(event.id), because VIKDB_KEY "
                        + "cannot hold a zero byte: use -key-encoding hex")
            }
            launch.variables["VIKDB_KEY"] = keyEncoding == .text ? Array(key) : Array(keyEncoding.text(of: key).utf8)
        }
        let child = try await start(launch, input: event.value ?? Data())
        var status: Int32 = 0
        // Other children too: as PID 1, this process inherits all orphans.
        while case let process = waitpid(-1, &status, 0), process != child, process > 0 || errno == EINTR {}
        Self.child.withLock { $0 = 0 }
        guard status != 0 else { return }
        StandardError.write(
            line: "vikdb watch: \(name) exited with status \(Launch.exitStatus(status)) at entry \(event.id)")
    }

    private nonisolated(nonsending) mutating func start(_ launch: Launch, input: Data) async throws -> pid_t {
        // Writing to a pipe would block if the command does not read it.
        let file = try TemporaryFile(input)
        defer { extendLifetime(file) }
        var (launch, isReported) = (launch, false)
        launch.descriptors = [(file.descriptor, STDIN_FILENO)]
        while true {
            do throws(Launch.Failure) {
                let child = try Self.child.withLock { child throws(Launch.Failure) in
                    child = try launch.start()
                    return child
                }
                hasStarted = true
                return child
            } catch {
                let sentence = error.sentence(for: command)
                let isTemporary = hasExisted && error.isMissing || [ETXTBSY, EAGAIN, ENOMEM].contains(error.code)
                guard hasStarted || isTemporary else { throw CommandFailure(sentence, status: EX_USAGE) }
                if !isReported { StandardError.write(line: "vikdb watch: \(LogText.escaped(sentence)); retrying") }
                isReported = true
            }
            try await Task.sleep(for: Self.retryPause)
        }
    }
}
