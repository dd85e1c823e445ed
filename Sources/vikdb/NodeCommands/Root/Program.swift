import ArgumentParser
import Glibc
import Synchronization
import VikClientCommands
import VikCommandLine
import VikNetwork
import VikPlatform

/// The `vikdb` program: runs a node, or the command named by its first argument.
package enum Program {
    package static func main() {
        fillStandardStreams()
        StandardError.answerForOutput()
        OpenSSL.disableCleanupAtExit()
        guard !Arguments.all.isEmpty else {
            StandardError.reject(
                "cannot read the arguments: start without LD_PRELOAD, or with /proc mounted", status: EX_USAGE)
        }
        var arguments = Arguments.all.dropFirst().map { String(decoding: $0, as: UTF8.self) }
        if Arguments.all[0].elementsEqual(Supervisor.processName.utf8) { Supervisor.main(arguments) }
        let isNode = AllCommands.areForNode(arguments)
        let signals = isNode ? TerminationSignals() : nil
        if !isNode {
            Signals.actNormallyAsFirstProcess()
            // Before anything is opened.
            _ = Launch.ownDescriptors
        }
        do throws(Misuse) {
            try requireText(arguments)
            let settings = isNode ? try SettingSources(commandLine: arguments) : nil
            let repeated = try RepeatedFlags.warnings(in: arguments)
            if let settings { arguments = settings.arguments }
            let command = try AllCommands.read(arguments, settings)
            // A node logs these warnings once it has a logger.
            if !isNode {
                for warning in repeated { StandardError.warn(arguments[0], warning) }
            }
            if let flags = command as? Flags {
                if flags.version {
                    print("vikdb \(Release.version)")
                } else {
                    NodeProgram.run(flags, signals ?? TerminationSignals(), notes: repeated + (settings?.notes ?? []))
                }
            } else if let command = command as? any RemoteCommand {
                command.runAndExit()
            } else if let command = command as? any Subcommand {
                StandardError.end(status: command.execute())
            } else {
                AllCommands.runLibrary(command)
            }
        } catch {
            StandardError.reject(error.sentence, status: EX_USAGE)
        }
    }

    /// Opens any standard stream that the parent process closed. Otherwise a file could get the descriptor of standard
    /// output, and printed text would end up in it.
    private static func fillStandardStreams() {
        for descriptor in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(descriptor, F_GETFD, 0) < 0 {
            _ = open("/dev/null", O_WRONLY)
            if descriptor == STDOUT_FILENO { StandardOutput.wasClosed.store(true, ordering: .relaxed) }
        }
    }

    /// Rejects arguments that are not valid UTF-8. Swift would replace the invalid bytes, which names a different key.
    /// Another program's arguments are passed on as bytes.
    private static func requireText(_ arguments: [String]) throws(Misuse) {
        let runsProgram = ClientCommands.runsProgram(arguments)
        let ownCount = runsProgram ? arguments.prefix { $0 != "--" }.count : arguments.count
        for (position, argument) in Arguments.all.enumerated().dropFirst().prefix(ownCount)
        where String(validating: argument, as: UTF8.self) == nil {
            let advice = ClientCommands.adviceOnBytes(for: arguments.first)
            throw Misuse(sentence: "argument \(position) is not UTF-8: \(advice)")
        }
    }
}
