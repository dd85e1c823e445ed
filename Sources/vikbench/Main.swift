import ArgumentParser
import Glibc
import VikCommandLine
import VikNetwork

/// `vikbench storage …` runs ``StorageCommand``, anything else ``ClusterCommand``.
@main
enum Main {
    static let version: String = "vikbench \(Release.version)"

    static func main() {
        // A closed pipe must be an error that lets the temporary files be removed.
        signal(SIGPIPE, SIG_IGN)
        fillStandardStreams()
        raiseDescriptorLimit()
        OpenSSL.disableCleanupAtExit()
        let arguments = CommandLine.arguments.dropFirst()
        if arguments.first == "storage" {
            run(StorageCommand.self, Array(arguments.dropFirst()))
        } else {
            run(ClusterCommand.self, Array(arguments))
        }
    }

    /// A node's file could otherwise get the descriptor of a closed stream, and the report with it. Writes still fail.
    private static func fillStandardStreams() {
        for descriptor in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(descriptor, F_GETFD, 0) < 0 {
            _ = open("/dev/null", O_RDONLY)
        }
    }

    /// Each HTTP client has a connection, and the usual soft limit is only 1,024.
    private static func raiseDescriptorLimit() {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limits = rlimit()
        guard getrlimit(resource, &limits) == 0 else { return }
        limits.rlim_cur = limits.rlim_max
        // If this fails, the old limit remains.
        _ = setrlimit(resource, &limits)
    }

    private static func run<Command: ParsableCommand>(_ type: Command.Type, _ arguments: [String]) {
        do {
            do {
                var command = try Command.parse(arguments)
                try command.run()
            } catch  where Command.exitCode(for: error).isSuccess {
                try OutputFile.standardOutput.write(Command.fullMessage(for: error) + "\n")
            }
        } catch {
            let code = Command.exitCode(for: error)
            let program = Command.configuration.commandName ?? "vikbench"
            let help = code == .validationFailure ? " (\(program) --help lists the flags)" : ""
            printNotice(UsageMessage.redacted(Command.message(for: error), arguments: arguments) + help)
            Glibc.exit(code.rawValue)
        }
    }
}

/// Throws a `ValidationError` if a flag's value is out of range.
func check(_ flag: String, _ value: Int, _ range: ClosedRange<Int>) throws {
    if range.contains(value) { return }
    throw ValidationError("\(flag) is \(value), expected \(range.lowerBound) to \(range.upperBound)")
}
