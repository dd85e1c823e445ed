import ArgumentParser
import FoundationEssentials
import VikClient
import VikCommandLine

/// `vikdb touch`: gives a key a new TTL.
struct TouchCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "touch", abstract: "Gives a key a new time to live, and keeps its value and version.",
        discussion: """
            Pass the version of your put in -if-version. That makes sure that you extend your own key, and not one \
            that someone else wrote after yours expired:

              version=$(vikdb put claims/mail me -if-absent -ttl 30s)
              vikdb touch claims/mail -ttl 30s -if-version "$version"

            The exit status is 1 if the key does not exist, 2 if it has another version, and 5 if it belongs to a lease.
            """)

    @Argument(help: "The key to keep.")
    var key: String

    @Option(
        name: .both("ttl"),
        help: .time("Delete the key after this time from now, such as 30, 10m or 2h.", in: FlagValues.lifetimes),
        transform: FlagValues.duration(FlagValues.lifetimes))
    var ttl: Duration

    @Option(
        name: .both("if-version"), help: .value("number", "Fail unless the key has this version."),
        transform: FlagValues.number(1...Int.max))
    var version: Int?

    @Flag(name: .both("any-version"), help: "Touch the key whatever its version is.")
    var isAnyVersion = false

    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func validate() throws {
        guard (version == nil) == isAnyVersion else {
            throw ValidationError("expected either -if-version or -any-version")
        }
    }

    func run(_ db: VikClient) async throws {
        let key: Data = try keys.key(key)
        do {
            try await db.touch(key, expiresAfter: ttl, version: version.map(UInt64.init))
        } catch let error as VikError where error.code == .keyNotFound {
            FolderHint.warn(about: key, as: "touch", suggesting: "scan")
            throw error
        }
    }
}
