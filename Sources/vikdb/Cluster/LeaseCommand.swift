import ArgumentParser
import FoundationEssentials
import VikClient
import VikDB
import VikWire

/// `vikdb lease`: grants, renews and ends leases, for scripts that manage their own.
struct LeaseCommands: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease", abstract: "Grants, renews, shows and ends leases.",
        discussion: """
            A lease expires unless it is renewed in time. When it expires or is ended, the keys attached to it are \
            deleted:

              lease=$(vikdb lease grant 30)
              vikdb put services/web/1 10.0.0.7:80 -lease "$lease"
              until vikdb lease renew "$lease"; [ $? = 1 ]; do sleep 10; done

            vikdb lease end ID ends a lease immediately. vikdb lease show lists all leases, and vikdb lease show ID \
            lists the keys attached to one.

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

    private struct Grant: Encodable {
        let ttl: Double
    }

    private struct Renewal: Encodable {
        let ids: [UInt64]
    }

    private struct Answer: Decodable {
        struct Lease: Decodable {
            let id: UInt64
            let ttl: Double
            let expiresIn: UInt64
        }

        var id: UInt64?
        var gone: [UInt64]?
        var deleted: UInt64?
        var keys: [Data]?
        var leases: [Lease]?
        var nextPath: String?
    }

    func validate() throws {
        switch action {
        case .grant:
            guard values.count == 1 else {
                throw ValidationError("expected one time to live, as in vikdb lease grant 30")
            }
            _ = try FlagValues.duration(WireLimits.lifetimes)(values[0])
        case .renew, .end:
            guard !values.isEmpty else { throw ValidationError("expected a lease id") }
            fallthrough
        case .show:
            guard values.allSatisfy({ UInt64($0) != nil }) else { throw ValidationError("expected numeric lease ids") }
        }
    }

    func run(_ client: ClusterClient) throws(CommandFailure) {
        let ids = values.compactMap { UInt64($0) }
        switch action {
        case .grant:
            let milliseconds = (try? FlagValues.duration(WireLimits.lifetimes)(values[0])) ?? 0
            let answer = try ask(client, .post, "/lease", Grant(ttl: Double(milliseconds) / 1_000))
            try StandardOutput.write(line: "\(answer.id ?? 0)")
        case .renew:
            let gone = try ask(client, .post, "/lease/renew", Renewal(ids: ids)).gone ?? []
            guard gone.isEmpty else {
                throw CommandFailure(
                    "over: " + gone.map(String.init).joined(separator: ", "), status: ClusterStatus.notFound)
            }
        case .end:
            for id in ids { _ = try client.ask(APIRequest(.delete, "/lease/\(id)")) }
        case .show where ids.isEmpty:
            var path: String? = "/lease"
            while let part = path {
                let page = try client.ask(APIRequest(.get, part), for: Answer.self)
                for lease in page.leases ?? [] {
                    let ttl = Seconds.text(ofMilliseconds: UInt64(lease.ttl * 1_000))
                    try StandardOutput.write(line: "\(lease.id)\tends in \(lease.expiresIn) s of \(ttl) s")
                }
                path = page.nextPath
            }
        case .show:
            for id in ids {
                let lease = try client.ask(APIRequest(.get, "/lease/\(id)"), for: Answer.self)
                for key in lease.keys ?? [] { try StandardOutput.write(line: keys.keyEncoding.text(of: key)) }
            }
        }
    }

    private func ask(
        _ client: ClusterClient, _ method: APIRequest.Method, _ path: String, _ body: some Encodable
    ) throws(CommandFailure) -> Answer {
        var request = APIRequest(method, path, json: body)
        // Safe to retry: renewing twice is harmless, and an orphaned lease expires.
        request.mayRepeat = true
        return try client.ask(request, for: Answer.self)
    }
}
