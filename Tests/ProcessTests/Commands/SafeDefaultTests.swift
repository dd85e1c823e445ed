import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A slip, an unset variable or a failed step of a pipeline makes a command fail, and change nothing.
    @Suite struct SafeDefaultTests {
        private let node: SingleNode
        private let shell: CommandShell

        init() throws {
            node = try SingleNode()
            shell = CommandShell(node)
            try shell.run("vikdb put k kept")
        }

        @Test(
            arguments: [
                ("VIKDB_ENDPOINTS= vikdb put k new", 64, "VIKDB_ENDPOINTS is empty"), ("vikdb put k -h", 64, "put --"),
                ("vikdb put k --help", 64, "put --"), ("vikdb delete -prefix -h", 64, "nothing was done"),
                ("vikdb increment k --experimental-dump-help", 64, "nothing was done"),
                ("false | vikdb put k -", 5, "standard input is empty"), ("false | vikdb import -", 1, "no keys"),
                (#"echo '{"header":{},"count":3}' | vikdb import -"#, 1, "no keys"),
                (#"echo '{"kvs":[{"key":"aw==","mod_revision":2}]}' | vikdb import -"#, 1, "--keys-only"),
                ("vikdb undo -prefix '' -since 1 -yes", 64, "-all"), ("vikdb history -forget", 64, "-yes"),
                ("vikdb backup - | vikdb export - -prefix '' | vikdb import -", 1, "-prefix is empty"),
                ("vikdb backup -follow archive -keep 6m", 64, "minutes"),
                ("false | vikdb put k -file /dev/stdin", 5, "is empty"),
                ("vikdb put k -file /dev/stdin < /dev/null", 5, "is empty"),
                ("vikdb scan -prefix -h", 64, "asks for help"),
                ("vikdb register k address", 5, "permanent key"), ("vikdb register s 0.0.0.0:9100", 64, "no machine"),
                ("vikdb register s $UNSET:9100", 64, "no machine"), ("vikdb register s '[::]:80'", 64, "no machine"),
                (#"vikdb token create app -allow "read:a/,write:$UNSET""#, 64, "write-all"),
                ("printf \"if value k != 'kept'\\nput k new\" | vikdb txn", 64, "single quotes"),
                ("vikdb put gone new -keep-ttl", 1, "has expired"),
                ("vikdb watch -key k -initial -limit 1 -- false", 5, "failed for"),
            ] as [(String, Int32, String)])
        func commandFailsAndChangesNothing(script: String, status: Int32, cause: String) throws {
            let run = try shell.run(script)
            #expect(run.exit == .code(status) && run.errors.contains(cause), "\(run.exit): \(run.errors)")
            #expect(try shell.run("vikdb scan").output == "k\tkept\n")
        }

        @Test(arguments: ["put -h", "setup create --help", "lease grant -h", "token create -help", "scan -prefix k -h"])
        func requestForHelpAloneSucceeds(arguments: String) throws {
            let run = try shell.run("vikdb " + arguments)
            #expect(run.exit == .code(0) && run.output.contains("USAGE"), "\(run.errors)")
        }

        @Test func undoOfEveryKeyIsSpelledAll() throws {
            let run = try shell.run("v=$(vikdb put k good); vikdb put k bad; vikdb undo -all -since $v -yes")
            #expect(try run.exit == .code(0) && shell.run("vikdb get k").output == "good\n", "\(run.errors)")
        }

        @Test func nodeDoesNotStartAloneBecauseAVariableIsMisnamed() throws {
            let run = try shell.run("VIKDB_CLUSTER=a:1,b:1,c:1 timeout 60 vikdb -addr 127.0.0.1:0")
            #expect(run.exit == .code(64) && run.errors.contains("VIKDB_FLAG_CLUSTER"), "\(run.errors)")
        }

        @Test func nodeAcceptsSizesAsKubernetesWritesThemAndChoicesInCapitals() throws {
            _ = try SingleNode(flags: ["-history-max", "512Mi", "-log-level", "INFO", "-log-format", "JSON"])
        }

        @Test func transactionFailsIfItsValuesWereOmitted() throws {
            let run = try shell.run(
                "head -c 1000000 /dev/zero | vikdb put big - && yes 'get big' | head -5 | vikdb txn > /dev/null")
            #expect(run.exit == .code(3) && run.errors.contains("too large"), "\(run.errors)")
        }

        // MARK: Import

        @Test func copyOfThePastSkipsExpiredKeysAndKeepsTheTTLOfOthers() throws {
            let run = try shell.run(
                """
                vikdb put s/long v -ttl 500 > /dev/null; v=$(vikdb put s/short v -ttl 1)
                while vikdb get s/short > /dev/null 2>&1; do sleep 0.1; done
                vikdb delete s/long
                vikdb scan -prefix s/ -at $v -output json | vikdb import - && vikdb scan -prefix s/ -output json
                """)
            let lines = run.output.split(separator: "\n")
            #expect(lines.first == "imported 1 keys; skipped 1 that have expired", "\(run.output) \(run.errors)")
            #expect(lines.count == 2 && lines[1].contains("expires_in"))
        }

        @Test func emptyValuesFromEtcdAreImportedOnceALaterKeyHasAValue() throws {
            let empty = (0..<2_500).map { #"{"key":"\#("e/\($0)".base64)","mod_revision":2},"# }.joined()
            let last = #"{"key":"\#("e/z".base64)","mod_revision":2,"value":"MQ=="}"#
            TextFile.write(#"{"kvs":[\#(empty)\#(last)]}"#, to: shell.path("export"))
            #expect(try shell.run("vikdb import export").output == "imported 2501 keys\n")
        }

        @Test(arguments: [
            #"{"colour":1,"key":"YXBwL2Ri","value":""}"#, #"{"key":"YXBwL2Ri","value":"*"}"#,
            #"[{"key":"app/db","flags":0,"value":"*"}]"#, #"[{"key":"app/db","flags":0,"value":"cut"#,
        ])
        func errorAboutARecordNamesItsKey(text: String) throws {
            TextFile.write(text, to: shell.path("export"))
            let run = try shell.run("vikdb import export")
            #expect(run.exit != .code(0) && run.errors.contains("(key app/db)"), "\(run.errors)")
        }

        @Test func nodesRejectionOfARecordNamesItsKey() throws {
            let strict = try SingleNode(flags: ["-max-value-bytes", "2"])
            let lines = #"{"key":"YQ==","value":""}\n{"key":"YXBwL2Ri","value":"bG9uZw=="}"#
            let run = try CommandShell(strict).run("printf '\(lines)' | vikdb import -")
            #expect(run.exit == .code(5) && run.errors.contains("(key app/db)"), "\(run.errors)")
            extendLifetime(strict)
        }

        // MARK: Backups

        @Test func backupReplacesOnlyAnEarlierBackupOfTheSameCluster() throws {
            let run = try shell.run("vikdb backup old; vikdb put k new; vikdb backup new && vikdb backup old")
            try #require(run.exit == .code(0), "\(run.errors)")
            let wiped = try SingleNode()
            try wiped.fill()
            let refusals = try shell.run(
                """
                echo precious > notes; cp new before
                vikdb backup notes; echo $?; vikdb backup new -endpoints 127.0.0.1:\(wiped.process.apiPort); echo $?
                cat notes; cmp new before
                """)
            #expect(refusals.exit == .code(0) && refusals.output == "2\n2\nprecious\n", "\(refusals.errors)")
            extendLifetime(wiped)
        }

        // MARK: Scans and syncs

        /// The first page fills the pipe, so the scan reads its second page only after the move.
        @Test(arguments: [("", "1\n"), ("-pages latest", "0\n")])
        func scanListsAMovedKeyUnlessItReadsTheLatestPages(flags: String, count: String) throws {
            let value = String(repeating: "x", count: 1_000).base64
            let lines = (0..<1_001).map { #"{"key":"\#("m/\($0)".base64)","value":"\#(value)"}"# }
            TextFile.write(lines.joined(separator: "\n"), to: shell.path("keys"))
            let run = try shell.run(
                """
                vikdb import keys > /dev/null; vikdb put z/job x > /dev/null
                vikdb scan \(flags) | { read -r first; printf 'delete z/job\\nput a/job x' | vikdb txn; grep -c /job; }
                """)
            #expect(run.output == count, "\(run.errors)")
        }

        @Test func syncNamesTheHiddenFilesThatItSkips() throws {
            let run = try shell.run("mkdir -p d/sub d/.git; touch d/a d/.env d/sub/.htaccess; vikdb sync d d/")
            #expect(run.exit == .code(0) && run.errors.contains("dot: .env, .git, sub/.htaccess\n"), "\(run.errors)")
        }

        @Test func exportGivesTheTimeLeftNowUnlessAskedForTheSavedOne() throws {
            let run = try shell.run(
                """
                vikdb put code 4711 -ttl 5 >/dev/null; vikdb backup -follow archive -interval 1s 2>/dev/null &
                vikdb backup file >/dev/null; v=$(vikdb put long x -ttl 1h)
                until vikdb export archive -at $v >/dev/null 2>&1; do sleep 0.1; done; kill $!; wait $!
                while vikdb get code >/dev/null 2>&1; do sleep 0.1; done; sleep 3
                vikdb export archive -at $v | vikdb import -; vikdb export file -prefix code | vikdb import -
                vikdb export file -prefix code -saved-ttls | grep -c '"expires_in":[1-5]}'; vikdb get code
                """)
            let skipped = " keys; skipped 1 that have expired\n"
            #expect(run.output == "imported 2\(skipped)imported 0\(skipped)1\n", "\(run.output) \(run.errors)")
        }

        // MARK: Keys with a lease

        @Test func importLeavesLocksThatItsTokenMayRead() throws {
            let run = try shell.run(
                #"""
                lease=$(vikdb lease grant 1h); for key in a/lock b/lock; do vikdb put $key x -lease $lease; done >/dev/null
                printf '{"key":"%s","value":"MQ=="}\n' $(for key in a/lock a/new b/lock; do printf $key | base64; done) >keys
                vikdb import keys; vikdb token create app -allow read:a/,write-all >app
                vikdb token create ops -allow admin >ops; vikdb token mode enforce -token-file ops
                export VIKDB_TOKEN_FILE=ops; vikdb import keys -token-file app; vikdb scan; vikdb token list | cut -f2
                """#)
            let scan = "a/lock\tx\na/new\t1\nb/lock\t1\nk\tkept\n"
            #expect(
                run.output == "imported 1 keys\nimported 2 keys\n\(scan)read:a/,write-all\nadmin\n", "\(run.errors)")
            #expect(run.errors.contains("left 2 keys with a lease in the cluster: a/lock, b/lock"))
        }

        @Test func deleteOfAPrefixLeavesLocksUnlessTheyAreIncluded() throws {
            let run = try shell.run(
                """
                { vikdb put a/lock x -lease $(vikdb lease grant 1h); vikdb put a/key x; vikdb put a/ttl x -ttl 1h; } >log
                vikdb delete -prefix a/ -dry-run; vikdb delete -prefix a/; vikdb scan -keys-only
                vikdb delete -prefix a/ -include-leased
                """)
            #expect(run.output == "2\n2\na/lock\nk\n1\n", "\(run.errors)")
            #expect(run.errors.contains("left 1 key with a lease, which -include-leased deletes too: a/lock"))
        }

        @Test func deleteOfAPrefixLeavesAKeyThatGetsALeaseMeanwhile() throws {
            let proxy = try InterferingProxy(
                before: node, at: "POST /kv/txn", run: "vikdb put a/1 y -lease $(vikdb lease grant 1h); vikdb put a/2 y"
            )
            defer { extendLifetime(proxy) }
            let run = try shell.run(
                "for n in 1 2 3; do vikdb put a/$n x; done >log; vikdb delete -prefix a/ -endpoints \(proxy.endpoint); "
                    + "vikdb scan")
            #expect(run.output == "2\na/1\ty\nk\tkept\n", "\(run.errors)")
        }

        // MARK: Founding

        @Test func missingRootTokenStopsOnlyTheFirstStart() throws {
            let run = try CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"]).run(
                """
                vikdb -addr $VIKDB_ENDPOINTS -data-dir data -root-token-file typo; echo $?
                for flags in '' '-root-token-file typo'; do
                    vikdb -addr $VIKDB_ENDPOINTS -data-dir data $flags 2>log &
                    until vikdb increment starts 2>/dev/null || ! kill -0 $!; do sleep 0.1; done; kill $!; wait $!
                done
                grep -c 'no root token' log
                """)
            #expect(run.output == "64\n1\n2\n1\n" && run.errors.contains("would let everybody in"), "\(run.errors)")
        }
    }
}
