import ArgumentParser
import Glibc
import NIOCore
import VikCommandLine
import VikNetwork
import VikPlatform

/// `vikdb setup install`: makes this machine the node that a bundle describes.
struct SetupInstallCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "install", abstract: "Installs a bundle on its machine, and starts the node.",
        discussion: """
            It writes the settings and credentials to /etc/vikdb, and enables and starts the service without waiting \
            for the other nodes. If the bundle is damaged, or the machine has another node's settings or data, it \
            changes nothing.

            On a node that is already installed, it replaces the certificate, its key and the CA's certificate, unless \
            the installed ones are newer. The node uses them within ten seconds, without a restart. Once the cluster \
            has run, a bundle also lists its current members. The command adds those to the node's setting "join", and \
            removes the setting "cluster". After vikdb setup move, it also sets "new-addresses".

            It replaces the cluster secret or the root token only if the bundle names the installed one as its \
            predecessor, as those of vikdb setup rotate do. If they differ otherwise, it keeps them, and fails.
            """)

    @Argument(
        help: ArgumentHelp("The bundle, or \"-\" for standard input.", valueName: "file"), completion: .file(),
        transform: FlagValues.file)
    var file: String

    @Option(
        name: .both("into"),
        help: .value("directory", "Install into this directory, for the current user, and start nothing."),
        completion: .directory, transform: FlagValues.directory)
    var into: String?

    @Flag(
        name: .both("behind-nat"),
        help: "The bundle's address belongs to a router, which forwards both ports to this machine.")
    var isBehindNAT: Bool = false

    @Flag(
        name: .both("found"),
        help:
            "Allow this node to create the cluster. Needed only if its disk was wiped before the cluster first ran.")
    var mustFound: Bool = false

    func execute() -> Int32 {
        CommandFailure.report(as: "setup install") { () throws(CommandFailure) in
            let bundle = try readBundle()
            let layout = into.map(NodeLayout.contained) ?? .system
            guard layout.isRepresentable else {
                throw CommandFailure(
                    "-into: the path must not contain quotes or line breaks", status: SetupStatus.usage)
            }
            let account = into == nil ? try ServiceAccount() : nil
            let installation = try NodeInstallation(
                bundle, into: layout, for: account, isBehindNAT: isBehindNAT, mustFound: mustFound)
            try installation.perform()
            if installation.movedSettings == nil {
                report(installation.kind, of: bundle, in: layout)
            } else if installation.movedSettings?.onlyEndsMoves == true {
                report(installation.kind, of: bundle, in: layout)
                print("Removed new-addresses from \(LogText.escaped(layout.settings)), for the node's next start.")
            } else {
                print("Gave \(bundle.nodeName) the new addresses, in \(LogText.escaped(layout.settings)). Restart it.")
            }
            if let join = installation.refreshedJoin {
                print("Changed \(LogText.escaped(layout.settings)), for the node's next start: \(join.line)")
            }
            try report(installation.credentialChange, of: bundle)
            // A renewal starts nothing, because the node may have been stopped on purpose, with its disk unmounted.
            let mayBeInterrupted = installation.kind == .unchanged && installation.hasNeverRun
            guard installation.kind == .new || mayBeInterrupted || mustFound else { return }
            try start(layout)
        }
    }

    private func readBundle() throws(CommandFailure) -> NodeBundle {
        if file == "-", isatty(STDIN_FILENO) == 1 {
            throw CommandFailure(
                "expected a bundle on standard input, as in - < node1.bundle", status: SetupStatus.usage)
        }
        let input: InputStream
        do throws(CommandFailure) {
            input = try InputStream(file, secretOf: "the bundle")
        } catch {
            throw CommandFailure(error.sentence)
        }
        let text: String = try input.text(limit: NodeBundle.maxBytes)
        do throws(NodeBundle.Defect) {
            return try NodeBundle(parsing: Array(text.utf8))
        } catch {
            throw CommandFailure("\(input.path): \(error.reason)")
        }
    }

    private func report(_ kind: NodeInstallation.Kind, of bundle: NodeBundle, in layout: NodeLayout) {
        let end = CertificateValidity.date(bundle.certificate.validity.upperBound)
        switch kind {
        case .new: print("Installed \(bundle.nodeName) in \(LogText.escaped(layout.directory)).")
        case .renewal: print("Renewed the certificate of \(bundle.nodeName) until \(end). No restart is needed.")
        case .unchanged: print("\(bundle.nodeName) is installed already, with this certificate.")
        }
        if kind != .new, isBehindNAT {
            StandardError.warn("setup install", "-behind-nat has no effect, because the settings are not changed")
        }
    }

    private func report(_ change: SharedCredentials.Change, of bundle: NodeBundle) throws(CommandFailure) {
        if change.clusterSecret != nil { print("Changed the cluster secret. No restart is needed.") }
        if change.rootToken != nil { print("Changed the root token. No restart is needed.") }
        guard !change.conflicts.isEmpty else { return }
        throw CommandFailure(
            "\(bundle.nodeName) keeps its \(change.conflicts.joined(separator: " and ")), although the bundle has "
                + "another. If the bundle is current, give all nodes new ones with: vikdb setup rotate DIRECTORY")
    }

    private func start(_ layout: NodeLayout) throws(CommandFailure) {
        let command = "    vikdb -config \(layout.settings.shellQuoted)"
        guard into == nil else { return print("Start it with:\n\n\(command)\n") }
        // The test that sd_booted(3) makes.
        guard access("/run/systemd/system", F_OK) == 0 else {
            return print("systemd is not running, so start the node yourself, as the user vikdb:\n\n\(command)\n")
        }
        try systemctl(["enable", "--quiet", "vikdb.service"])
        // A first start lasts until the other nodes have started too.
        try systemctl([mustFound ? "restart" : "start", "--no-block", "vikdb.service"])
        print("The service is enabled and starting; sudo journalctl -u vikdb shows its log.")
    }

    private func systemctl(_ arguments: [String]) throws(CommandFailure) {
        let words = ["systemctl"] + arguments
        let launch = Launch(arguments: words.map { Array($0.utf8) })
        var status: Int32 = 0
        do throws(Launch.Failure) {
            let process = try launch.start()
            while waitpid(process, &status, 0) < 0, errno == EINTR {}
        } catch {
            throw CommandFailure(error.sentence(for: launch.arguments))
        }
        guard status != 0 else { return }
        throw CommandFailure("\(words.joined(separator: " ")) failed; correct that, and install the bundle again")
    }
}
