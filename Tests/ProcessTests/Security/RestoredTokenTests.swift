import Testing
import VikTestSupport

extension ProcessTests {
    /// Invariant 61.
    @Suite struct RestoredTokenTests {
        @Test(arguments: [false, true]) func restoreOfAnEarlierStateKeepsLaterRevocations(hasLaterBackup: Bool) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime(node) }
            let run = try shell.run(
                """
                set -e
                archive() {
                    vikdb backup -follow archive -interval 1s "$@" 2> /dev/null &
                    last=$(vikdb put mark x)
                    until vikdb backup -list archive 2> /dev/null | grep -q . &&
                        vikdb export archive -at "$last" > /dev/null 2>&1; do sleep 0.2; done
                    kill $! && wait $!
                }
                vikdb token create ops -allow admin > ops
                for name in leaked narrowed kept; do vikdb token create $name -allow read:,write:a/ > $name; done
                archive
                good=$last
                vikdb token delete leaked
                vikdb token update narrowed -allow read:b/,metrics
                vikdb token create intruder -allow admin > intruder
                vikdb token mode enforce -token-file intruder
                export VIKDB_TOKEN_FILE=intruder
                vikdb token delete ops
                \(hasLaterBackup ? "sleep 1; archive -full-every 1s" : "archive")
                archive
                truncate -s 10 "$(find archive -type f ! -name '*.backup' | sort | tail -n 1)"
                vikdb restore archive -at "$good" -data-dir restored | tail -n +2
                """)
            #expect(run.exit == .code(0) && run.errors.contains("continuing without it"), "\(run.errors)")
            #expect(
                run.output.hasSuffix(
                    """
                    dropped the token leaked, which was deleted or rotated later
                    reduced the token narrowed to the rights that it has kept: read:b/
                    dropped the token ops, which was deleted or rotated later
                    access tokens are enforced, as they were later
                    no admin token is left: start a node with -root-token-file, and create one with that token

                    """), "\(run.output)")
        }
    }
}
