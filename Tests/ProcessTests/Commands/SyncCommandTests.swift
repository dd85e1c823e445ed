import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb sync`.
    @Suite(.needs(.jq, .python3)) struct SyncCommandTests {
        /// Shell functions. `changes` prints the lines of a sync without its undo command, and then its exit status.
        private static let functions = #"""
            mkdir d
            changes() { vikdb sync "$@" >out 2>errors; code=$?; grep -v '^To take this back' out; echo "exit $code"; }
            status() { changes "$@" | tail -1; }
            put() { vikdb put "$@" >/dev/null; }
            fill() { for n in $(seq -w "$1"); do printf "$2" >"d/$n"; done; }
            versions() { vikdb scan -prefix "$1" -output json | jq .version | sort -u | wc -l; }
            undo() { eval "$(sed -n 's/^.*ake [a-z]* back[a-z ]*: //p' "$1") -yes $2" >/dev/null; }

            """#

        private func expect(
            _ script: String, prints expected: String, on node: SingleNode? = nil, flags: [String] = [],
            sourceLocation: SourceLocation = #_sourceLocation
        ) throws {
            let node = try node ?? SingleNode(flags: flags)
            defer { extendLifetime(node) }
            let run = try CommandShell(node).run(Self.functions + script)
            #expect(run.output == expected + "\n", "\(run.errors)", sourceLocation: sourceLocation)
        }

        @Test func folderAsAnObjectReadsBackToTheSameKeys() throws {
            try expect(
                #"""
                put c/ marker; put c/.hidden ''; put 'c/"é' 😀; put c/lock x -ttl 1h
                python3 -c 'print("\ufeff\u202e", *map(chr, range(128)))' | put c/all -file -
                vikdb scan -prefix c/ -object >c.json 2>errors; grep -v c/all c.json; cat errors
                vikdb delete c/lock; vikdb scan >before; curl -s $VIKDB_ENDPOINTS/raw/c/ >raw.json
                sed 's/$/\r/' c.json | iconv -t UTF-16 >windows.json; printf '\357\273\277' | cat - c.json >marked.json
                for file in c.json raw.json windows.json marked.json; do
                    put c/.other x; put c/all x; vikdb sync $file c/ -delete >/dev/null; vikdb scan | diff before -
                    vikdb delete -prefix c/ >/dev/null; vikdb import $file >/dev/null; vikdb scan | diff before -
                done
                changes - c/ <c.json
                """#,
                prints: #"""
                    {
                      "c/": "marker",
                      "c/\"é": "😀",
                      "c/.hidden": "",
                    }
                    vikdb scan: left out 1 key with a lease or a time to live
                    exit 0
                    """#)
        }

        @Test func objectHasTheDryRunAndTheUndoOfADirectory() throws {
            try expect(
                #"""
                put c/a old; put c/gone x; echo '{"c/b": "2", "c/a": "1"}' >c.json
                changes c.json c/ -delete -dry-run; status c.json c/ -delete; versions c/; undo out; vikdb scan
                """#, prints: "update\tc/a\ncreate\tc/b\ndelete\tc/gone\nexit 2\nexit 0\n1\nc/a\told\nc/gone\tx")
        }

        @Test(arguments: [
            (#""c/port": 80"#, "the key c/port has a value that is not a string"),
            (#""c/\u0061": "2""#, "the key c/a appears twice"), (#""port": "80""#, "the key port is outside"),
            ("\"c/text\": \"one\ntwo\"", "a string has a line break"), ("", "remove the comma"),
        ])
        func faultInAnObjectIsNamedAndChangesNothing(member: String, cause: String) throws {
            try expect(
                """
                printf '%s\\n' '{"c/a": "1",' \("\(member)}".shellQuoted) >c.json
                status c.json c/; vikdb import c.json 2>>errors; grep -cF 'c.json, line 2: \(cause)' errors
                vikdb scan -count
                """, prints: "exit 5\n2\n0")
        }

        @Test func importOfAnObjectMakesNoKeyPermanent() throws {
            try expect(
                """
                put c/z x -ttl 1h; echo '{"c/a": "1", "c/z": "2"}' >c.json
                vikdb import c.json 2>&1 | grep -o 'c/z has a time to live'; vikdb scan
                """, prints: "c/z has a time to live\nc/z\tx")
        }

        @Test func objectOfAnotherFolderOrWithoutKeysDeletesNothing() throws {
            try expect(
                #"""
                put c/a 1; echo '{"cd/a": "1"}' | status - c/ -delete; grep -o 'the key .* folder c/' errors
                vikdb scan -prefix none/ -object | status - c/ -delete; vikdb scan
                """#, prints: "exit 5\nthe key cd/a is outside the folder c/\nexit 5\nc/a\t1")
        }

        @Test func onlyDifferencesAreWrittenInOneTransactionThatThePrintedUndoTakesBack() throws {
            try expect(
                #"""
                mkdir d/sub; printf 1 >d/same; printf secret >d/changed; printf 3 >d/sub/new; : >d/emptied
                put c/same 1; put c/emptied x; put c/gone x; put c/changed x; put other x
                vikdb scan >before; same=$(vikdb scan -prefix c/same -output json)
                changes d c/ -delete; cat errors; cp out first; vikdb scan; versions c/
                [ "$same" = "$(vikdb scan -prefix c/same -output json)" ] || echo rewritten
                changes d c/ -delete; cat out errors
                undo first; vikdb scan | diff before - && echo restored
                """#,
                prints: """
                    update\tc/changed
                    update\tc/emptied
                    delete\tc/gone
                    create\tc/sub/new
                    exit 0
                    c/changed\tsecret
                    c/emptied\t
                    c/same\t1
                    c/sub/new\t3
                    other\tx
                    2
                    exit 0
                    restored
                    """)
        }

        @Test(arguments: ["", "-dry-run", "-partial"])
        func filesThatAreNotUTF8AreNamedInOneWarning(flag: String) throws {
            try expect(
                #"""
                printf 'caf\xe9' >d/latin; printf 'caf\xc3\xa9\0' >d/valid; printf 1 >d/$'\xe9'
                changes d c/ \#(flag) | grep -c create; sed 's/[.].*\(409\).*/ \1/' errors
                """#, prints: "3\nvikdb sync: not UTF-8: c/latin, c/\\xe9 409")
        }

        @Test(.needs(.curl)) func flagNamedInTheUTF8WarningMakesTheFolderReadableAgain() throws {
            try expect(
                #"""
                folder() { curl -s -o /dev/null -w '%{http_code}\n' $VIKDB_ENDPOINTS/raw/c/; }
                printf 1 >d/text; printf '\xff' >d/binary; changes d c/ >log; folder
                rm d/binary; status d c/ $(sed -n 's/.*sync with \([-a-z]*\).*/\1/p' errors); folder
                """#, prints: "409\nexit 0\n200")
        }

        @Test func fileThatIsNotUTF8GetsNoWarningUnlessItIsWritten() throws {
            try expect(
                #"""
                printf '\xe9' >d/kept; printf 1 >d/$'\xe9'; changes d c/ >log
                rm d/$'\xe9'; printf 1 >d/new; status d c/ -delete; cat errors
                """#, prints: "exit 0")
        }

        @Test func namesAndValuesAreKeptByteForByte() throws {
            try expect(
                #"""
                printf '\0\377\r\n' >d/$'\377'; echo 1 >d/$'a\nb'; echo 2 >d/$'e\xcc\x81'; echo 3 >d/$'\xc3\xa9'
                changes d "it's \$a/" | sed -n '1p;4,$p'; cp out first
                vikdb scan -output hex | cut -f 2; changes d "it's \$a/" -delete
                undo first; vikdb scan -count
                """#,
                prints: """
                    create\tit's $a/a\\nb
                    create\tit's $a/\\xff
                    exit 0
                    310a
                    320a
                    330a
                    00ff0d0a
                    exit 0
                    0
                    """)
        }

        @Test func trimDropsOnlyOneLineEnding() throws {
            try expect(
                #"""
                printf 'a\n' >d/1; printf 'a\r\n' >d/2; printf 'a\n\n' >d/3; printf 'a\r' >d/4; echo >d/5
                status d c/ -trim; vikdb scan -output hex | cut -f 2 | paste -s -d ,; changes d c/ -trim
                """#, prints: "exit 0\n61,61,610a,610d,\nexit 0")
        }

        @Test func hiddenNamesAreSkippedAndLinksInsideAreFollowed() throws {
            try expect(
                #"""
                mkdir d/.git d/sub; printf x >d/.git/config; mkfifo d/.pipe d/sub/.pipe
                printf 1 >d/sub/a; ln -s sub/a d/relative; ln -s "$PWD/d/sub/a" d/absolute; ln -s d .link
                status .link c/; vikdb scan
                """#, prints: "exit 0\nc/absolute\t1\nc/relative\t1\nc/sub/a\t1")
        }

        @Test func linkMayLeadIntoAHiddenDirectoryUnlessItIsGits() throws {
            try expect(
                #"""
                mkdir d/.git d/..2026; printf secret >d/.git/config; printf 1 >d/..2026/a
                ln -s ..2026 d/..data; ln -s ..data/a d/a; status d c/
                ln -s .git d/.alias; ln -s .alias/config d/z; status d c/; cat errors; vikdb scan
                """#, prints: "exit 0\nexit 74\nvikdb sync: d/z: a link must not lead into .git\nc/a\t1")
        }

        @Test func mistakeIsNamedBeforeAnyWrite() throws {
            try expect(
                #"""
                try() { status "$@" -partial -delete; cat errors; rm -rf d/z; }
                put c/old x; touch d/.keep; mkdir d/empty d2; touch d2/secret
                try d c/; fill 70 x
                try d c; status d ''; try missing c/; try d/01 c/
                for target in ../d2/secret empty nowhere z; do ln -s $target d/z; try d c/; done | sort -u
                mkfifo d/z; try d c/
                head -c 1048577 /dev/zero >d/z; try d c/
                touch d/z-long; try d "$(printf %04090d 0)/"
                vikdb scan
                """#,
                prints: """
                    exit 5
                    vikdb sync: d/: it has no files, or only names that begin with a dot
                    exit 64
                    vikdb sync: the prefix must end with a slash, as in config/, or it would include \
                    keys with similar names
                    exit 64
                    exit 74
                    vikdb sync: missing: No such file or directory
                    exit 5
                    vikdb sync: d/01, line 1: expected "{"; nothing was written
                    exit 74
                    vikdb sync: d/z: a link must lead to a regular file inside the directory
                    exit 74
                    vikdb sync: d/z: not a regular file
                    exit 5
                    vikdb sync: d/z: it exceeds 1 MiB, the maximum size of a value
                    exit 5
                    vikdb sync: d/z-long: its key would exceed 4 KiB
                    c/old\tx
                    """)
        }

        /// Otherwise `-delete` would take its keys for ones without a file.
        @Test func unreadablePathStopsTheSync() throws {
            try expect(
                #"""
                [ "$(id -u)" != 0 ] || vikdb() { setpriv --bounding-set -all --inh-caps -all vikdb "$@"; }
                fill 600 x; mkdir d/sub; touch d/sub/a d/z; put c/sub/a x
                for path in d/sub d/z; do chmod 0 $path; status d c/ -delete -partial; cat errors; chmod 700 $path; done
                vikdb scan
                """#,
                prints: """
                    exit 74
                    vikdb sync: d/sub/: Permission denied
                    exit 74
                    vikdb sync: d/z: Permission denied
                    c/sub/a\tx
                    """)
        }

        @Test func deleteSparesSimilarHiddenAndExpiringKeys() throws {
            try expect(
                #"""
                mkdir d/foobar; printf x | tee d/foobar/foo >d/foo_v2
                for key in c c2/foo c/foo c/foo_v2 c/foobar/foo c/.own c/a/.own/b; do put $key x; done
                put c/session x -ttl 1h; put c/lock x -lease "$(vikdb lease grant 1h)"
                changes d c/; changes d c/ -delete; vikdb scan -count
                """#, prints: "exit 0\ndelete\tc/foo\nexit 0\n8")
        }

        @Test(arguments: ["-ttl 1h", "-lease $(vikdb lease grant 1h)"])
        func fileNeverReplacesAKeyThatExpires(expiry: String) throws {
            try expect(
                """
                fill 2 x; put c/2 x \(expiry)
                changes d c/ -partial; grep -c 'the key c/2 has a lease' errors; vikdb scan -count
                """, prints: "exit 5\n1\n1")
        }

        @Test func dryRunReportsDriftWithOnlyTheRightToRead() throws {
            try expect(
                #"""
                fill 1 x; reader=$(vikdb token create reader -allow read:c/)
                writer=$(vikdb token create writer -allow read:c/,write:c/)
                VIKDB_TOKEN=$(vikdb token create admin -allow admin) vikdb token mode enforce >/dev/null
                export VIKDB_TOKEN=$reader; changes d c/ -dry-run; grep -c undo out; changes d c/
                status d c/ -partial; grep -c 'fix the cause, and run the command again' errors
                VIKDB_TOKEN=$writer status d c/; changes d c/ -dry-run
                """#, prints: "create\tc/1\nexit 2\n0\nexit 5\nexit 5\n1\nexit 0\nexit 0")
        }

        @Test func jsonHasOneObjectForEachChangeAndASummary() throws {
            try expect(
                #"""
                fill 1 x; vikdb sync d c/ -output json >out 2>errors
                jq -c --argjson version "$(vikdb scan -output json | jq .version)" \
                    'if .since then .since -= $version | .versions |= tonumber - $version else . end' out
                undo errors; vikdb scan -count
                """#,
                prints: """
                    {"action":"create","key":"Yy8x"}
                    {"conflicts":0,"since":-1,"versions":0,"written":1}
                    0
                    """)
        }

        @Test(arguments: [64, 1_000]) func nodeDecidesHowManyChangesFit(limit: Int) throws {
            try expect(
                """
                fill \(limit + 1) x; status d c/; grep -c -- -partial errors
                vikdb scan -count; rm d/\(limit + 1); status d c/; versions c/
                """, prints: "exit 5\n1\n0\nexit 0\n1", flags: limit == 64 ? ["-max-txn-operations", "128"] : [])
        }

        @Test func dryRunWarnsOfAPlanThatDoesNotFitAndPartialSyncIsAtomicIfItCanBe() throws {
            try expect(
                """
                fill 1001 x; status d c/ -dry-run; grep -c -- -partial errors
                rm d/1001; status d c/ -dry-run; cat errors; status d c/ -partial; versions c/
                """, prints: "exit 2\n1\nexit 2\nexit 0\n1")
        }

        @Test func trimLeavesBinaryFilesAlone() throws {
            try expect(
                #"""
                printf 'a\0\n' >d/1; printf '\377a\n' >d/2; printf 'ab\n' >d/3; status d c/ -trim
                for n in 1 2 3; do vikdb get c/$n -output raw | wc -c; done
                """#, prints: "exit 0\n3\n3\n2")
        }

        @Test func planBeyondEightMebibytesNeedsPartial() throws {
            try expect(
                #"""
                for n in $(seq 9); do head -c 1048576 /dev/zero >d/$n; done
                status d c/; grep -c -- -partial errors; vikdb scan -count; status d c/ -partial; vikdb scan -count
                """#, prints: "exit 5\n1\n0\nexit 0\n9")
        }

        @Test func valueBeyondANodesOwnLimitIsNamed() throws {
            try expect(
                #"""
                fill 3 x; printf large >d/2
                for flag in -trim -partial; do status d c/ $flag; grep -c 'c/2: .*value is 5 bytes' errors; done
                """#, prints: "exit 5\n1\nexit 5\n1", flags: ["-max-value-bytes", "4"])
        }

        @Test(arguments: ["c/created", "c/updated", "c/deleted"])
        func concurrentChangeToAPlannedKeyStopsTheWholeSync(key: String) throws {
            let node = try SingleNode()
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", run: "vikdb put \(key) theirs")
            defer { extendLifetime(proxy) }
            try expect(
                """
                printf ours | tee d/created >d/updated; put c/updated old; put c/deleted old
                changes d c/ -delete -endpoints \(proxy.endpoint); vikdb scan | grep -v old
                """, prints: "exit 2\n\(key)\ttheirs", on: node)
        }

        @Test(arguments: ["c/new", "c/same"]) func syncFailsIfAnotherLeavesThePrefixAMixture(key: String) throws {
            let node = try SingleNode()
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", run: "vikdb put \(key) theirs")
            defer { extendLifetime(proxy) }
            try expect(
                """
                printf ours | tee d/same >d/created; put c/same ours
                changes d c/ -delete -endpoints \(proxy.endpoint); status d c/ -delete; vikdb scan -keys-only
                """, prints: "create\tc/created\nexit 2\nexit 0\nc/created\nc/same", on: node)
        }

        @Test func lostResponseIsNotTakenForAConflict() throws {
            let node = try SingleNode()
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", then: .loseResponse)
            try expect(
                "fill 1 x; changes d c/ -endpoints \(proxy.endpoint); undo out; vikdb scan -count",
                prints: "create\tc/1\nexit 0\n0", on: node)
            #expect(proxy.hasInterfered)
        }

        @Test func unknownOutcomeSaysHowToFindItsUndo() throws {
            let node = try SingleNode()
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", then: .hang)
            defer { extendLifetime(proxy) }
            try expect(
                """
                fill 1 x; status d c/ -timeout 4s -endpoints \(proxy.endpoint)
                grep -c 'outcome is unknown.*: vikdb history -prefix c/' errors
                """, prints: "exit 3\n1", on: node)
        }

        @Test func allPagesAreComparedWithOneState() throws {
            let node = try SingleNode(flags: ["-max-range-limit", "2"])
            let proxy = try InterferingProxy(before: node, at: "GET /kv/range", after: 1, run: "vikdb put c/5 theirs")
            try expect(
                "fill 5 x; status d c/; changes d c/ -endpoints \(proxy.endpoint); vikdb get c/5",
                prints: "exit 0\nexit 0\ntheirs", on: node)
        }

        @Test func partialSyncLeavesOnlyConcurrentlyChangedKeysAlone() throws {
            let node = try SingleNode()
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", run: "vikdb put c/070 theirs")
            defer { extendLifetime(proxy) }
            try expect(
                """
                fill 600 x; status d c/ -partial -endpoints \(proxy.endpoint); grep -c ^create out; grep alone errors
                vikdb scan | grep -v x; undo out; vikdb scan
                """,
                prints: """
                    exit 2
                    599
                    vikdb sync: left alone c/070
                    vikdb sync: left alone 1 key that changed after the comparison
                    c/070\ttheirs
                    c/070\ttheirs
                    """, on: node)
        }

        @Test func killedPartialSyncHasDeletedNothingAndCanBeFinishedOrTakenBack() throws {
            let node = try SingleNode(flags: ["-max-txn-operations", "1000"])
            // The first is the whole plan, which is rejected.
            let proxy = try InterferingProxy(before: node, at: "POST /kv/txn", after: 2, then: .hang)
            defer { extendLifetime(proxy) }
            try expect(
                """
                for n in $(seq -w 506); do touch d/x$n; done; put c/a old
                vikdb sync d c/ -partial -delete -endpoints \(proxy.endpoint) >/dev/null 2>killed &
                until grep -qs undo killed || ! kill -0 $!; do sleep 0.05; done; kill -9 $!; vikdb scan -count
                changes d c/ -partial -delete | cut -c 1-6 | uniq -c | xargs
                undo killed "-endpoints $VIKDB_ENDPOINTS"; vikdb scan -count
                """, prints: "501\n6 create 1 delete 1 exit 0\n6", on: node)
        }

        @Test(.needs(.nginx)) func proxysBodyLimitMakesPartialSyncAndUndoUseSmallerTransactions() throws {
            let node = try SingleNode()
            let port = Ports.take()
            try expect(
                #"""
                temporary=$(printf '%s_temp_path tmp; ' client_body proxy fastcgi uwsgi scgi)
                echo "pid pid; daemon off; master_process off; events {} http { access_log off; $temporary server {
                    listen 127.0.0.1:\#(port); location / { proxy_pass http://127.0.0.1:\#(node.process.apiPort); } } }" >conf
                nginx -p "$PWD" -e log -c conf & trap "kill $!; wait" EXIT
                export VIKDB_ENDPOINTS=127.0.0.1:\#(port); vikdb health -timeout 50s >/dev/null
                fill 20 %100000s; status d c/; grep -c -- -partial errors; status d c/ -partial
                fill 20 x; status d c/; undo out; vikdb get c/20 -output raw | wc -c
                """#, prints: "exit 5\n1\nexit 0\nexit 0\n100000", on: node)
        }

        @Test(arguments: ["", "-partial"]) func printedUndoTakesBackOnlyItsOwnWrites(flag: String) throws {
            try expect(
                """
                put c/1 old; put c/2 old; fill 9 new; status d c/ \(flag)
                put c/switch off; put c/2 theirs; undo out 2>errors; echo $?; grep -c '1 key' errors; vikdb scan
                """, prints: "exit 0\n2\n1\nc/1\told\nc/2\ttheirs\nc/switch\toff",
                flags: flag.isEmpty ? [] : ["-max-txn-operations", "4"])
        }

        @Test func emptyDirectoryDeletesNoKeys() throws {
            try expect(
                """
                fill 1 x; mkdir -p d/a/module d/unused; put c/a/module/deep/x 1
                status d c/ -delete; grep -c 'a/module/ is empty.*submodule' errors
                touch d/a/module/.git; status d c/ -delete; vikdb scan -count; status d c/
                rm -r d/a; changes d c/ -delete
                """, prints: "exit 5\n1\nexit 5\n1\nexit 0\ndelete\tc/a/module/deep/x\nexit 0")
        }

        @Test(arguments: [
            ("vikdb scan -output json", "JSON Lines"), (#"echo '[{"key":"c/a","flags":0,"value":""}]'"#, "an array"),
            (#"echo '{"kvs":[{"key":"Yy9h","value":"","mod_revision":2}]}'"#, "an export of etcd"),
        ])
        func otherFormIsNamedWithTheCommandThatReadsIt(source: String, form: String) throws {
            try expect(
                "put c/a 1; \(source) >keys; status keys c/; grep -c 'is \(form).*vikdb import' errors; vikdb import keys",
                prints: "exit 5\n1\nimported 1 keys")
        }

        @Test func onlyTheFormOfTheRawRouteBringsAWarning() throws {
            try expect(
                """
                put c/a 1; curl -s $VIKDB_ENDPOINTS/raw/c/ >raw; vikdb scan -prefix c/ -object >object
                for file in raw object; do { vikdb sync $file c/; vikdb import $file; } 2>&1 | grep -c 'scan -object'; done
                """, prints: "2\n0")
        }
    }
}
