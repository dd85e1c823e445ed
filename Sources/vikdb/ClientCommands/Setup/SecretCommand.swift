import ArgumentParser
@preconcurrency import Glibc
import VikNetwork

/// `vikdb secret`: prints a new secret for `-cluster-secret-file`.
struct SecretCommand: Subcommand {
    static let configuration = CommandConfiguration(
        commandName: "secret",
        abstract: "Prints a new secret for -cluster-secret-file.",
        discussion: """
            The secret is 32 random bytes in Base64. Create the file once, readable only by you, and copy it to every \
            node:

              umask 077; vikdb secret > cluster.secret
            """)

    func execute() -> Int32 {
        let status = CommandFailure.report(as: "secret", StandardOutput.requireOpen)
        guard status == EXIT_SUCCESS else { return status }
        print(ClusterSecret.randomLine())
        return fflush(stdout) == 0 ? EXIT_SUCCESS : EXIT_FAILURE
    }
}
