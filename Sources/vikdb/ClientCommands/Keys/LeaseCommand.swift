import ArgumentParser
import FoundationEssentials
import VikClient
import VikCommandLine
import VikPlatform
import VikWire

/// `vikdb lease`: grants, renews and ends leases, for scripts that manage their own.
struct LeaseCommands: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease", abstract: "Grants, renews, shows and ends leases.",
        discussion: """
            A lease expires unless it is renewed in time. When it expires or is ended, the keys attached to it are \
            deleted. vikdb register keeps one key on a lease for you.

            vikdb lease end ID ends a lease immediately. vikdb lease show lists all leases, and for an admin also the \
            access token that owns each. vikdb lease show ID lists the keys attached to one.

            The exit status of renew is 1 if a lease no longer exists. Other errors, such as an unreachable cluster, \
            have other statuses.
            """)

    enum Action: String, CaseIterable, ExpressibleByArgument {
        case grant
        case renew
        case end
        case show
    }

    @Argument(help: ArgumentHelp("grant, renew, end or show."))
    var action: Action

    @Argument(help: ArgumentHelp("Lease ids or, for grant, a time to live such as 30 or 10m.", valueName: "id"))
    var values: [String] = []

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        switch action {
        case .grant:
            guard values.count == 1 else {
                throw ValidationError("expected one time to live, as in vikdb lease grant 30")
            }
            _ = try FlagValues.duration(FlagValues.lifetimes)(values[0])
        case .renew, .end:
            guard !values.isEmpty else { throw ValidationError("expected a lease id") }
            fallthrough
        case .show:
            guard values.allSatisfy({ UInt64($0) != nil }) else { throw ValidationError("expected numeric lease ids") }
        }
    }

    func run(_ db: VikClient) async throws {
        let leases = values.compactMap { UInt64($0).map(VikClient.Lease.init) }
        switch action {
        case .grant:
            try StandardOutput.requireOpen()
            let lease = try await db.grantLease(ttl: FlagValues.duration(FlagValues.lifetimes)(values[0]))
            try StandardOutput.write(line: "\(lease.id)")
        case .renew:
            let gone = try await db.renew(all: leases).map { "\($0.id)" }
            guard gone.isEmpty else {
                throw CommandFailure("over: " + gone.joined(separator: ", "), status: ClusterStatus.notFound)
            }
        case .end:
            for lease in leases { try await db.revoke(existing: lease) }
        case .show where leases.isEmpty:
            for status in try await db.leases() {
                let milliseconds: Double = status.ttl / .milliseconds(1)
                let ttl = ClusterDuration.milliseconds(UInt64(milliseconds.rounded())).secondsText
                let owner = status.owner.map { "\t" + LogText.escaped($0) } ?? ""
                let left = status.expiresIn.components.seconds
                try StandardOutput.write(line: "\(status.lease.id)\tends in \(left) s of \(ttl) s" + owner)
            }
        case .show:
            for lease in leases {
                for key in try await db.keys(of: lease) {
                    try StandardOutput.write(line: keys.keyEncoding.text(of: key.data))
                }
            }
        }
    }
}
