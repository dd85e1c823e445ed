import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// `vikdb history`, `diff` and `undo`, and history in `VikClient`.
    @Suite(.needs(.curl, .script), .ownThreads) struct HistoryCommandTests {
        @Test func undoRestoresAPrefixAndCanBeUndone() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let shell = CommandShell(node)
            let run = try shell.run(
                #"""
                set -e; p="it's a/"
                { vikdb put "${p}gone" 1; vikdb put "${p}session" 2 -ttl 1h; } >/dev/null
                before=$(vikdb put "${p}changed" 3)
                { vikdb delete -prefix "$p"; vikdb put "${p}changed" 4; vikdb put "${p}new" 5; } >/dev/null
                vikdb undo -prefix "$p" -since $before >plan || echo "status $?"
                vikdb undo -prefix "$p" -since $before -yes >done
                vikdb scan
                eval "$(sed -n 's/^To take this back: //p' done) -yes" >/dev/null
                vikdb scan; vikdb get "${p}gone" -at $before; vikdb scan -count -at $before
                """#)
            let lines = ["status 64", "changed\t3", "gone\t1", "changed\t4", "new\t5", "1", "3", ""]
            #expect(run.output.replacing("it's a/", with: "") == lines.joined(separator: "\n"), "\(run.errors)")
            let plan = TextFile.read(shell.path("plan"))
            for part in ["restore 1 key", "revert 1 key", "delete 1 key", "skip 1 key"] { #expect(plan.contains(part)) }
        }

        @Test func undoLeavesAKeyAloneThatChangesAfterThePlan() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                for n in $(seq 1000 1299); do printf '{"key":"%s","value":"b2xk"}\n' $n; done | vikdb import - >/dev/null
                before=$(vikdb put other 1)
                vikdb delete -key-encoding hex -prefix d7 >/dev/null
                { until grep -qs 'y/N' screen; do sleep 0.1; done; vikdb put -key-encoding base64 1100 new >/dev/null; echo y; } |
                    script -qefc "vikdb undo -all -since $before" screen >/dev/null
                echo "status $?"; vikdb scan -count; vikdb get -key-encoding base64 1100
                grep -c 'several transactions\|conflict ' screen
                """#)
            #expect(run.output == "status 2\n301\nnew\n2\n", "\(run.errors)")
        }

        @Test func undoFinishesAlthoughItsOwnWritesFillTheHistory() throws {
            let node = try SingleNode(flags: ["-memtable-max-size", "256KiB", "-history-max", "4MiB"])
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                fill() { v=$(printf "$1%.0s" $(seq 1000) | base64 -w0); printf "{\"key\":\"%s\",\"value\":\"$v\"}\n" $(seq 1000 2999); }
                fill a | vikdb import - >/dev/null; before=$(vikdb put other ''); fill b | vikdb import - >/dev/null
                vikdb undo -all -since $before -yes >/dev/null; echo $?; vikdb scan | grep -c aaaaaaaa
                """#)
            #expect(run.output == "0\n2000\n", "\(run.errors)")
        }

        @Test func historyListsTouchesThatShortenALifetimeButNotRenewals() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                vikdb put k 1 >log; for ttl in 2h 3h 1h; do vikdb touch k -ttl $ttl -any-version >log; done
                vikdb history k | sed -n 's/^  \([a-z ]*\) [0-9].*: /\1: /p'
                vikdb history k -output json | grep -c '"touched":[1-9]'
                """#)
            let touch = "touched in version: set a time to live\n"
            #expect(run.output == touch + touch + "version: put 1\n2\n", "\(run.errors)")
        }

        @Test func diffIsUnifiedAndEscapesControlCharacters() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                seq 20 | vikdb put text -file - >/dev/null; before=$(printf 'a\0' | vikdb put binary -file -)
                seq 20 | sed -e 2d -e $'s/^15$/\e[2J/' | vikdb put text -file - >/dev/null; vikdb delete binary
                vikdb diff -prefix '' -since $before | grep -v '^[-+][-+]' | tr '\n' '|'
                """#)
            let text = #"@@ -1,5 +1,4 @@| 1|-2| 3| 4| 5|@@ -12,7 +11,7 @@| 12| 13| 14|-15|+\u{1b}[2J| 16| 17| 18|"#
            #expect(run.output == "binary value: 2 bytes before, none after|" + text, "\(run.errors)")
        }

        @Test func deletionThatHistoryCannotHoldGetsAWarning() throws {
            let node = try SingleNode(flags: ["-history-max", "1MiB"])
            defer { extendLifetime(node) }
            let shell = CommandShell(node)
            try shell.run("for k in a/1 b/1 b/2; do head -c 700000 /dev/urandom | vikdb put $k -file -; done")
            #expect(try shell.run("vikdb delete -prefix a/").errors == "")
            #expect(try shell.run("vikdb delete -prefix b/").errors.contains("an undo may be impossible"))
        }

        @Test func deletionIsMeasuredWhateverItsFirstKeysAre() throws {
            let node = try SingleNode(flags: ["-history-max", "4MiB"])
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                for n in $(seq 100 299); do printf '{"key":"%s","value":""}\n' $(printf a/$n | base64); done | vikdb import - >/dev/null
                for n in 1 2 3 4; do head -c 950000 /dev/urandom | vikdb put a/z$n -file - >/dev/null; done
                vikdb delete -prefix a/
                """#)
            #expect(run.output == "204\n" && run.errors.contains("an undo may be impossible"), "\(run.errors)")
        }

        @Test func recentDeleteCanBeUndoneAfterAFlushThatExceedsTheLimit() throws {
            let node = try SingleNode(flags: ["-history-max", "4MiB"])
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                overwrite() { for n in $(seq $1); do head -c 200000 /dev/urandom | vikdb put big -file -; done >/dev/null; }
                vikdb put small 1 >/dev/null; overwrite 35; before=$(vikdb put other 1); vikdb delete small; overwrite 4
                curl -sX POST $VIKDB_ENDPOINTS/maintenance/merge >/dev/null
                metric() { curl -s $VIKDB_ENDPOINTS/metrics | sed -n "s/^$1 //p"; }
                until [ $(metric vikdb_history_oldest_index) -gt 0 -a $(metric vikdb_history_size_bytes) -le 4194304 ]
                do sleep 0.1; done
                vikdb undo small -since $before -yes >/dev/null; vikdb get small
                """#)
            #expect(run.output == "1\n", "\(run.errors)")
        }

        @Test func commandsWorkWithASmallRangeLimit() throws {
            let node = try SingleNode(flags: ["-max-range-limit", "3"])
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                for n in $(seq 8); do vikdb put a/$n $n; done >/dev/null
                vikdb scan | wc -l; vikdb scan -limit 5 | wc -l; vikdb scan -prefix a/ -separator / | wc -l
                vikdb history -prefix a/ | grep -c put; vikdb delete -prefix a/ -dry-run 2>&1 | grep -c would
                """#)
            #expect(run.output == "8\n5\n8\n8\n8\n", "\(run.errors)")
        }

        @Test func versionFarInTheFutureIsRejectedAtOnce() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run("vikdb get k -at 1767000000; echo $?; vikdb scan -stale -at 99999")
            #expect(run.output == "5\n" && run.errors.contains("write @1767000000"), "\(run.errors)")
            #expect(run.errors.contains("version 99999 is in the future"))
        }

        @Test(arguments: ["seq 9000", "seq 9000 | grep -o .$"])
        func diffOfALongTextShowsOnlyItsChanges(text: String) throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                before=$(\#(text) | vikdb put text -file -)
                \#(text) | sed -e 5d -e 4000s/.*/x/ -e '8990a 7' | vikdb put text -file - >/dev/null
                vikdb diff text -since $before | tail -n +3 | grep -c '^[-+]'
                for last in 200 9000; do
                    before=$(seq -s , $last | vikdb put line -file -)
                    seq -s , $last | sed s/,150,/,x,/ | vikdb put line -file - >/dev/null
                    vikdb diff line -since $before | tail -n +3 >$last
                done
                grep -c '^? at byte 489: .*,149,150,.* became .*,149,x,' 200; grep '^[-+]' 9000
                """#)
            #expect(run.output == "4\n1\n-150,…\n+x,…\n", "\(run.errors)")
        }

        @Test func deletionOfLongKeysCountsTheirTombstones() throws {
            let node = try SingleNode(flags: ["-history-max", "1MiB"])
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(
                #"""
                long=$(printf 'AAAA%.0s' $(seq 500))
                printf "{\"key\":\"YS8v$long%s\",\"value\":\"\"}\n" $(seq 1000 1299) | vikdb import - >/dev/null
                vikdb delete -prefix a/
                """#)
            #expect(run.output == "300\n" && run.errors.contains("an undo may be impossible"), "\(run.errors)")
        }

        @Test func historyIsListedByTheNodeThatHasTheMost() throws {
            let forgetful = try SingleNode(flags: ["-history", "0"])
            let node = try SingleNode()
            defer { extendLifetime((forgetful, node)) }
            let first = "127.0.0.1:\(forgetful.process.apiPort)"
            let run = try CommandShell(node).run(
                #"""
                for at in \#(first) $VIKDB_ENDPOINTS; do vikdb put k 1 -endpoints $at; vikdb delete k -endpoints $at; done >/dev/null
                vikdb history -prefix '' -deleted -endpoints \#(first),$VIKDB_ENDPOINTS | grep -c deleted
                """#)
            #expect(run.output == "1\n" && run.errors == "")
        }

        @Test func clientTriesOtherNodesAfterGoneAndRestartedNodeAppliesForget() async throws {
            let cluster = ClusterProcess()
            let forgetful = try SingleNode(flags: ["-history", "0"])
            defer { extendLifetime((cluster, forgetful)) }
            try cluster.start()
            let endpoints = cluster.nodes.map { "http://\($0.host):\($0.apiPort)" }
            let db = VikClient(endpoints, timeout: .seconds(30))
            let leaked = try await db.put("k", "secret")
            try await db.put("k", "rotated")
            #expect(try await db.history(of: "k").reduce([]) { $0 + [$1.value] } == ["rotated", "secret"])

            let first = "http://127.0.0.1:\(forgetful.process.apiPort)"
            while try await VikClient([first]).put("k", "other") <= leaked {}
            #expect(try await VikClient([first] + endpoints).get("k", at: .version(leaked))?.value == "secret")

            // Some of these are followers, which forward the request.
            for endpoint in endpoints { try await VikClient([endpoint]).forgetHistory(through: 1) }
            for node in cluster.nodes { #expect(!node.log.contains("does not match the request type")) }
            cluster.nodes[2].kill()
            try await db.forgetHistory()
            try cluster.nodes[2].start()
            let error = await #expect(throws: VikError.self) {
                try await VikClient([endpoints[2]], timeout: .seconds(30)).get("k", at: .version(leaked))
            }
            #expect(error?.code == .gone)
        }
    }
}
