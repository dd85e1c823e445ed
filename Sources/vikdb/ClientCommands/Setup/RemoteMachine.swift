import Glibc
import VikPlatform

/// A node's machine, reached through the system's `ssh` with the operator's own configuration.
struct RemoteMachine {
    let node: Inventory.Node
    let directory: SetupDirectory

    /// The scripts' status if vikdb is not installed. ssh has 255 for its own failures.
    private static let missingPackage: Int32 = 90
    private static let sshFailure: Int32 = 255
    private static let maxOutputBytes: Int = 16 << 10

    private var host: String { node.hosts[0] }

    /// - Returns: what `vikdb setup install` has printed.
    func install(_ bundle: [UInt8], isBehindNAT: Bool) throws(CommandFailure) -> String {
        guard !HostList.isLoopback(host) else {
            let command: String = SetupInstructions.localInstallCommand(for: node, in: directory)
            throw CommandFailure("\(node.name) is on this machine, so install its bundle yourself, as in: \(command)")
        }
        let path: String = directory.bundlePath(of: node)
        return try run(
            #""$program" setup install -"# + (isBehindNAT ? " -behind-nat" : ""), input: bundle,
            otherwise: "copy \(path) there and run sudo vikdb setup install with it")
    }

    /// Returns at once, because a node's start lasts until it has a cluster.
    func restart() throws(CommandFailure) {
        _ = try run(
            "systemctl restart --no-block vikdb.service", input: [], otherwise: "restart the node yourself")
    }

    /// - Parameter command: constant text, to run as root. Nothing that the operator has named becomes shell code.
    private func run(_ command: String, input: [UInt8], otherwise: String) throws(CommandFailure) -> String {
        // ssh pastes the host into a ProxyCommand.
        guard host.wholeMatch(of: /[A-Za-z0-9:_][A-Za-z0-9.:_-]*/) != nil else {
            throw CommandFailure("the host of \(node.name) is not a plain name or address, so \(otherwise)")
        }
        // sudo may search other directories for the program, and root may have no sudo.
        let script =
            "program=$(command -v vikdb) || exit \(Self.missingPackage); "
            + #"if [ "$(id -u)" = 0 ]; then exec \#(command); else exec sudo -n \#(command); fi"#
        // A terminal would echo the bundle.
        let (status, output) = try Self.run(
            ["ssh", "-T", "-o", "ConnectTimeout=30", "--", host, "sh -c '\(script)'"], input)
        let detail: String = output.split(whereSeparator: \.isNewline).joined(separator: "; ")
        switch status {
        case 0: return output
        case Self.sshFailure:
            throw CommandFailure("cannot reach \(host) (\(detail)). Make ssh \(host) work, or \(otherwise)")
        case Self.missingPackage:
            throw CommandFailure("VikDB is not installed on \(host): install its package there, and run this again")
        // sudo also prints warnings when it does run the command.
        case _ where detail.contains("sudo:") && !detail.contains("vikdb setup install:"):
            throw CommandFailure(
                "sudo fails on \(host) (\(detail)). Allow your user sudo without a password there, let ssh log in as "
                    + "root, or \(otherwise)")
        default: throw CommandFailure("on \(host): \(detail.isEmpty ? "exit status \(status)" : detail)")
        }
    }

    /// ssh asks its own questions on the terminal. The output goes to a file, because a connection that ssh keeps for
    /// later would hold a pipe open.
    private static func run(_ arguments: [String], _ input: [UInt8]) throws(CommandFailure) -> (
        status: Int32, output: String
    ) {
        var ends: [Int32] = [-1, -1]
        guard let file = tmpfile() else { throw CommandFailure("cannot create a temporary file: \(errorText(errno))") }
        defer { fclose(file) }
        guard pipe(&ends) == 0 else { throw CommandFailure("cannot create a pipe: \(errorText(errno))") }
        defer { close(ends[0]) }
        // A bundle is far smaller than a pipe's buffer.
        _ = fcntl(ends[1], F_SETFL, O_NONBLOCK)
        let written: Int = write(ends[1], input, input.count)
        close(ends[1])
        guard written == input.count else { throw CommandFailure("the bundle is too large") }
        let output: Int32 = fileno(file)
        let launch = Launch(
            arguments: arguments.map { Array($0.utf8) },
            descriptors: [(ends[0], STDIN_FILENO), (output, STDOUT_FILENO), (output, STDERR_FILENO)])
        var status: Int32 = 0
        do throws(Launch.Failure) {
            let process: pid_t = try launch.start()
            while waitpid(process, &status, 0) < 0, errno == EINTR {}
        } catch {
            throw CommandFailure(error.sentence(for: launch.arguments) + "; install the package openssh-client")
        }
        var text = [UInt8](repeating: 0, count: maxOutputBytes)
        let count: Int = pread(output, &text, text.count, 0)
        return (Launch.exitStatus(status), String(decoding: text.prefix(max(0, count)), as: UTF8.self))
    }
}
