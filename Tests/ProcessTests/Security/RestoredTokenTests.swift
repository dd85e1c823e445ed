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
                    the archive lacks some later writes
                    restored 2 tokens as they were then; revoke again any that were revoked since: kept, narrowed

                    """), "\(run.output)")
        }

        @Test func restoreKeepsTheRevocationsOfAClusterThatWasRestoredBefore() throws {
            let run = try CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"]).run(
                """
                set -e
                serve() {
                    vikdb -addr "$VIKDB_ENDPOINTS" -data-dir $1 2> /dev/null &
                    node=$!
                    until vikdb health > /dev/null 2>&1; do sleep 0.1; done
                    vikdb token $2 > /dev/null
                    vikdb backup -follow archive -interval 1s 2> /dev/null &
                    until vikdb status | grep -q ^archive; do sleep 0.2; done
                    kill $! && wait $!
                    kill $node && wait $node
                }
                serve first 'create leaked -allow read:'
                origin=$(ls archive)
                vikdb restore archive -data-dir second > /dev/null
                serve second 'delete leaked'
                vikdb restore archive -from "$origin" -data-dir third | tail -n +2
                """)
            #expect(run.output == "dropped the token leaked, which was deleted or rotated later\n", "\(run.errors)")
        }
    }
}
