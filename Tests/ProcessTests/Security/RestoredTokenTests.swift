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
                for name in leaked narrowed kept; do vikdb token create $name -allow read-all,write:a/ > $name; done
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

        /// `serve` runs a node and its archiver, and `$2` once the first backup is stored.
        private func runWithArchive(_ script: String) throws -> Finished {
            try CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"]).run(
                """
                set -e
                trap 'kill $(jobs -p) 2> /dev/null || true' EXIT
                start() {
                    vikdb -addr "$VIKDB_ENDPOINTS" -data-dir $1 2> /dev/null &
                    node=$!
                    until vikdb health > /dev/null 2>&1; do sleep 0.1; done
                }
                serve() {
                    start $1
                    vikdb backup -follow archive -interval 1s 2> /dev/null &
                    until vikdb status | grep -q ^archive; do sleep 0.2; done
                    eval "$2" > /dev/null
                    kill $! && wait $!
                    kill $node && wait $node
                }
                \(script)
                """)
        }

        @Test func restoreKeepsTheRevocationsOfAClusterThatWasRestoredBefore() throws {
            let run = try runWithArchive(
                """
                serve first 'vikdb token create leaked -allow read-all'
                origin=$(ls archive)
                vikdb restore archive -data-dir second > /dev/null
                serve second 'vikdb token delete leaked'
                vikdb restore archive -from "$origin" -data-dir third | tail -n +2
                """)
            #expect(run.output == "dropped the token leaked, which was deleted or rotated later\n", "\(run.errors)")
        }

        @Test func clusterThatWasGivenUpNeitherRevivesNorDropsATokenOfItsOrigin() throws {
            let run = try runWithArchive(
                """
                serve first 'for name in deleted rotated; do vikdb token create $name -allow read-all; done
                    before=$(vikdb put mark x)'
                origin=$(ls archive)
                vikdb restore archive -data-dir abandoned > /dev/null
                serve abandoned true
                serve first 'vikdb token delete deleted; vikdb token create live -allow admin
                    vikdb token rotate rotated; vikdb token rotate rotated -finish'
                vikdb restore archive -from "$origin" -data-dir newest | tail -n +2 | sed 's/.*: //'
                vikdb restore archive -from "$origin" -at $before -data-dir earlier | tail -n +2 | cut -d, -f1
                start newest; vikdb token list | cut -f1
                """)
            let dropped = "dropped the token deleted\ndropped the token rotated\n"
            #expect(run.output == "live\n\(dropped)live\nrotated\n", "\(run.errors)")
        }

        @Test(arguments: ["vikdb restore archive -data-dir next", "vikdb restore file -data-dir next"])
        func restoredClusterLagsUntilAnArchiverReportsOrItIsToldThatNoneWill(command: String) throws {
            let run = try runWithArchive(
                """
                lag() { curl -s $VIKDB_ENDPOINTS/metrics | sed -n 's/^vikdb_archive_lag_seconds //p'; }
                serve first 'vikdb backup file'
                \(command) > /dev/null; cp -a next twin; start next
                until [ "0$(lag)" -gt 1 ]; do sleep 0.2; done; vikdb status | grep -o '^archive\\|^no archiver'
                curl -fsS -X DELETE $VIKDB_ENDPOINTS/cluster/archive > /dev/null
                while [ -n "$(lag)" ]; do sleep 0.2; done; kill $node && wait $node
                serve twin 'vikdb status > status'; grep -o '^archive\\|^no archiver' status
                """)
            #expect(run.exit == .code(0) && run.output == "no archiver\narchive\n", "\(run.errors)")
        }
    }
}
