import ArgumentParser
import FoundationEssentials
import VikClient
import VikCommandLine

/// `vikdb increment`: adds to a counter.
struct IncrementCommand: RemoteCommand {
    static let configuration = CommandConfiguration(
        commandName: "increment", abstract: "Adds to a counter and prints the result.",
        discussion: """
            The value is a signed decimal number of 64 bits. A missing key counts as 0:

              vikdb increment visits
              vikdb increment stock -- -5
              [ "$(vikdb increment limits/ada -ttl 1m)" -le 100 ] || echo "too many requests"

            The exit status is 5 if the value is not a number or would overflow, and 3 if the increment may or may not \
            have taken effect.
            """)

    @Argument(help: "The key of the counter.")
    var key: String

    @Argument(help: ArgumentHelp("The amount to add. A negative one needs -- before it.", valueName: "by"))
    var amount: Int64 = 1

    @Option(
        name: .both("ttl"),
        help: .time("If this creates the key, delete it after this time.", in: FlagValues.lifetimes, default: "never"),
        transform: FlagValues.duration(FlagValues.lifetimes))
    var ttl: Duration?

    @OptionGroup var repetition: RepetitionFlags
    @OptionGroup var keys: KeyFlags
    @OptionGroup var cluster: ClusterFlags

    func run(_ db: VikClient) async throws {
        let number = try await repetition.apply(to: db, for: "increment")
            .increment(keys.key(key), by: amount, expiresAfter: ttl)
        try StandardOutput.write(line: "\(number)")
    }
}
