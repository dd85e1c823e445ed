import ArgumentParser
import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import VikClient
import VikClientCommands
import VikCommandLine
import VikWire

/// `vikdb probe`: the health check of the container image, which cannot know how its node will be configured.
struct ProbeCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "probe", abstract: "Checks whether the node in this container is ready.",
        discussion: """
            It finds the node's address in the flags of the running node, and does not verify the node's certificate. \
            If the node requires client certificates, the command only checks that it can connect. The exit status is \
            0 if the node is ready, and 1 otherwise.
            """)

    func execute() -> Int32 {
        CommandFailure.report(as: "probe") { () throws(CommandFailure) in
            let flags = try Self.flagsOfNode()
            do {
                try Self.check(flags)
            } catch {
                throw CommandFailure((error as? CommandFailure)?.sentence ?? "\(error)")
            }
            print("ready")
        }
    }

    /// A health check gets the container's environment and directory, so only the node's arguments are missing.
    private static func flagsOfNode() throws(CommandFailure) -> Flags {
        let processes = ((try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? []).compactMap { pid_t($0) }
        let nodes = processes.compactMap(nodeArguments)
        guard nodes.count <= 1 else {
            throw CommandFailure("\(nodes.count) nodes run here; name one with vikdb health -endpoints")
        }
        let command: any ParsableCommand
        do throws(Misuse) {
            // Under an emulator, the process has another name.
            let sources = try SettingSources(commandLine: nodes.first ?? [])
            command = try AllCommands.read(sources.arguments, sources)
        } catch {
            throw CommandFailure(error.sentence)
        }
        guard let flags = command as? Flags else { throw CommandFailure("no node runs here") }
        return flags
    }

    /// Nil unless the process is a node.
    private static func nodeArguments(of process: pid_t) -> [String]? {
        guard let line = FileManager.default.contents(atPath: "/proc/\(process)/cmdline") else { return nil }
        let words = line.dropLast().split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        let arguments = Array(words.dropFirst())
        return words[0].split(separator: "/").last == "vikdb" && AllCommands.areForNode(arguments) ? arguments : nil
    }

    private static func check(_ flags: Flags) throws {
        let listening = flags.main.addr
        let host = listening.host.isEmpty || listening.isUnspecified ? "127.0.0.1" : listening.host
        let eventLoop = ConnectionSettings.eventLoops.next()
        guard flags.security.tlsClientCAFile == nil else {
            return try ClientBootstrap(group: eventLoop).connect(host: host, port: listening.port).wait().close().wait()
        }
        let isSecure = flags.main.tlsCertFile != nil
        let target = try APITarget(
            url: "\(isSecure ? "https" : "http")://\(HostPort(host: host, port: listening.port))")
        let trust: APITrust? = isSecure ? APITrust(APIClientCredentials.unverifiedHandlers) : nil
        let configuration = try ConnectionSettings(endpoints: [target]).configuration(trust: trust)
        let db = VikClient(targets: [target], timeout: .zero, configuration: configuration)
        let response = try eventLoop.makeFutureWithTask { try await db.response(to: APIRequest(.get, "/readyz")) }
            .wait()
        guard response.status == 200 else {
            throw CommandFailure(String(buffer: response.body).split(separator: "\n").joined(separator: "; "))
        }
    }
}
