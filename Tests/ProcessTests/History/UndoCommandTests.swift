import Foundation
import Testing
import VikClient
import VikTestSupport

extension ProcessTests {
    /// `vikdb undo`: its records, and the latest change (invariant 52).
    @Suite(.needs(.script), .ownThreads) struct UndoCommandTests {
        /// Shell functions. `answer` runs a command on a terminal, and `$2` before it says yes.
        private static let functions = #"""
            fill() { v=$(printf "$1%.0s" $(seq 400) | base64 -w0); printf "{\"key\":\"%s\",\"value\":\"$v\"}\n" $(seq 1000 $2); }
            answer() {
                rm -f screen
                { until grep -qs 'y/N\|vikdb undo: [^ps]' screen; do sleep 0.05; done; eval "$2" >/dev/null; echo y; } |
                    script -qefc "$1" screen >/dev/null
            }
            printed() { sed -n "s/^.*$1: //p" "$2" | tr -d '\r' | head -1; }

            """#

        private func run(_ script: String, flags: [String] = []) throws -> Finished {
            let node = try SingleNode(flags: flags)
            defer { extendLifetime(node) }
            return try CommandShell(node).run(Self.functions + script)
        }

        /// Kills an undo of 6,000 keys once some are written, and then forgets all history.
        private static let interruption = #"""
            fill a 6999 | vikdb import - >/dev/null; before=$(vikdb put other ''); fill b 6999 | vikdb import - >/dev/null
            mkfifo keys; vikdb undo -all -since $before -yes -output json >keys 2>out & undo=$!
            exec 3<keys; head -100 <&3 >/dev/null; kill -9 $undo; wait $undo 2>/dev/null
            done=$(vikdb scan | grep -c aaaaaaaa); [ $done -gt 0 -a $done -lt 6000 ] || echo "not interrupted: $done"
            vikdb history -forget -yes >/dev/null

            """#

        @Test func killedUndoCanBeFinishedWithoutHistory() throws {
            let run = try run(
                Self.interruption + #"""
                    vikdb undo other -dry-run 2>&1 | grep -c 'is unfinished'
                    eval "$(printed 'finish it with' out) -yes" >finished; echo $?; vikdb scan | grep -c aaaaaaaa
                    eval "$(printed 'take this back' finished) -yes" >/dev/null; echo $?; vikdb scan | grep -c bbbbbbbb
                    """#)
            #expect(run.output == "1\n0\n6000\n0\n6000\n", "\(run.errors)")
        }

        @Test func killedUndoCanBeTakenBackAndIsThenNotFinished() throws {
            let run = try run(
                Self.interruption + #"""
                    eval "$(printed 'take it back with' out) -yes" >/dev/null; echo $?; vikdb scan | grep -c bbbbbbbb
                    eval "$(printed 'finish it with' out) -yes" >/dev/null; echo $?; vikdb scan | grep -c bbbbbbbb
                    """#)
            #expect(run.output == "0\n6000\n5\n6000\n", "\(run.errors)")
        }

        @Test func revertThatIsRejectedLeavesTheUndoToBeFinished() throws {
            let run = try run(
                Self.interruption + #"""
                    export VIKDB_TOKEN=$(vikdb token create admin -allow admin)
                    reader=$(vikdb token create reader -allow history-all); vikdb token mode enforce >/dev/null
                    VIKDB_TOKEN=$reader eval "$(printed 'take it back with' out) -yes" >/dev/null; echo $?
                    eval "$(printed 'finish it with' out) -yes" >/dev/null; echo $?; vikdb scan | grep -c aaaaaaaa
                    """#)
            #expect(run.output == "5\n0\n6000\n", "\(run.errors)")
        }

        @Test func revertDoesNotTouchKeysThatTheUndoHadNotSent() throws {
            let run = try run(
                #"""
                before=$(vikdb put other ''); fill b 2999 | vikdb import - >/dev/null
                # The undo ends at its first result, which it cannot print.
                vikdb undo -all -since $before -yes -output json 2>out >/dev/full
                vikdb delete -key-encoding hex -prefix d7 >/dev/null; vikdb delete -key-encoding hex -prefix db >/dev/null
                eval "$(printed 'take it back with' out) -yes" >/dev/null; vikdb scan -count
                """#)
            #expect(2...513 ~= Int(run.output.dropLast()) ?? 0, "\(run.output) \(run.errors)")
        }

        @Test func planForTheEndOfALargeDeleteNamesTheCommandForAllOfIt() throws {
            let run = try run(
                #"""
                printf '{"key":"YS8v%s","value":""}\n' $(seq 1000 8499) | vikdb import - >/dev/null
                vikdb delete -prefix a/; vikdb undo -prefix a/ >plan 2>/dev/null
                eval "$(printed 'back all of it' plan) -yes" >/dev/null; vikdb scan -count
                """#)
            #expect(run.output == "7500\n7500\n", "\(run.errors)")
        }

        @Test func recordIsPrivateExpiresAndFitsOnlyItsCluster() throws {
            let other = try SingleNode()
            defer { extendLifetime(other) }
            let run = try run(
                #"""
                before=$(vikdb put k 1); vikdb delete k; vikdb undo k -since $before -yes >/dev/null
                record=$(echo state/vikdb/undo/*); stat -c %a state/vikdb/undo $record
                vikdb undo -revert $record -yes -endpoints 127.0.0.1:\#(other.process.apiPort); echo $?
                head -c 60 $record >cut; vikdb undo -resume cut -yes; echo $?
                touch -d '8 days ago' $record; vikdb undo k -dry-run >/dev/null; vikdb undo -revert $record -yes; echo $?
                """#)
            #expect(run.output == "700\n600\n5\n65\n66\n", "\(run.errors)")
        }

        @Test func undoWithoutAPointTakesBackTheLatestChangeThatItWouldNotSkip() throws {
            let run = try run(
                #"""
                { vikdb put c/a 1; vikdb put c/b 2; vikdb put c/a 3; vikdb put c/lock me -ttl 1h; vikdb delete -prefix c/
                  vikdb put c/session x -ttl 1h; vikdb delete c/session; vikdb delete c/a; vikdb put other 1; } >/dev/null
                vikdb undo -prefix c/ -yes 2>/dev/null; echo $?
                answer 'vikdb undo -prefix c/'; vikdb scan -prefix c/; grep -c 'itself an undo' screen
                answer 'vikdb undo -prefix c/'; vikdb scan -prefix c/; grep -c 'itself an undo' screen
                """#)
            #expect(run.output == "64\nc/a\t3\nc/b\t2\n0\n1\n", "\(run.errors)")
        }

        @Test func exhaustedHistoryIsNotReportedAsNothingToUndo() throws {
            let run = try run(
                #"""
                vikdb undo k | cut -d: -f1
                { vikdb put k good; vikdb put k bad; vikdb history -forget -yes; } >/dev/null
                vikdb undo k; echo $?
                """#)
            #expect(run.output == "Nothing to undo\n5\n", "\(run.errors)")
            #expect(run.errors.contains("vikdb export ARCHIVE"))
        }

        @Test(arguments: ["'c/a b'", "-prefix c/"]) func keyThatMayBeALockIsRestoredOnlyByThePrintedCommand(
            keys: String
        ) throws {
            let run = try run(
                #"""
                { vikdb put 'c/a b' good; vikdb put c/other 1; vikdb put 'c/a b' oops -ttl 600; } >log
                vikdb undo \#(keys) >advice; echo $?; eval "$(grep mktemp advice)" >log; vikdb scan
                """#)
            #expect(run.output == "5\nc/a b\tgood\nc/other\t1\n", "\(run.errors)")
        }

        @Test(arguments: [
            "put k old; put k good; touch; touch",
            "put k good; put k2 1; put k good -ttl 1h",
            "put k good; for n in $(seq 20); do put other $n; done; touch; vikdb delete k",
            "put k x -ttl 1h; put k good; put k oops -ttl 1; while vikdb get k; do sleep 0.1; done",
            "put k good; put k oops -ttl 1h; put k oops; put k oops",
        ])
        func latestChangeIsTheOneThatEndedAPermanentValue(writes: String) throws {
            let run = try run(
                #"""
                put() { vikdb put "$@"; }; touch() { vikdb touch k -ttl 1h -any-version; }; { \#(writes); } >log
                answer 'vikdb undo -prefix k'; vikdb get k; vikdb get k -output json | grep -c expires
                """#)
            #expect(run.output == "good\n0\n", "\(run.errors)")
        }

        @Test func touchShowsInADiffAndItsTTLIsNamedByARevert() throws {
            let run = try run(
                #"""
                before=$(vikdb put k 1); vikdb touch k -ttl 1h -any-version >log
                vikdb diff k -since $before | tail -1
                vikdb undo k -since $before -yes >out
                eval "$(printed 'take this back' out) -yes" | grep -c 'k  stays permanent'
                """#)
            #expect(run.output == "permanent before, with a time to live after\n1\n", "\(run.errors)")
        }

        @Test(arguments: ["delete", "touch -ttl 10m -any-version"]) func keysThatArePassedOverAreNamed(mistake: String)
            throws
        {
            let run = try run(
                #"""
                { vikdb put c/certificate x -ttl 1h; vikdb put c/good 1; vikdb \#(mistake) c/certificate; } >log
                vikdb undo -prefix c/ -dry-run | grep -c 'to 1 key\|c/certificate\|an earlier change'
                """#)
            #expect(run.output == "3\n", "\(run.errors)")
        }

        @Test(arguments: ["c", "c/"]) func forgottenPrefixFlagIsPointedOut(name: String) throws {
            let run = try run(
                """
                before=$(vikdb put c/a 1); vikdb delete c/a; vikdb diff \(name) -since $before
                vikdb undo \(name); echo $?; vikdb undo \(name) -since $before; echo $?
                """)
            #expect(run.output == "5\n5\n" && run.errors.ranges(of: "give -prefix c/").count == 3, "\(run.errors)")
        }

        @Test(.tags(.realTime)) func planForTheEndOfAnImportNamesTheCommandForAllOfIt() throws {
            let run = try run(
                #"""
                vikdb put kept 1 >log; sleep 3; fill a 1039 | vikdb import - -max-batch-pairs 1 >log
                vikdb undo -all -dry-run >plan
                eval "$(printed 'back all of them' plan) -yes" >log; vikdb scan
                """#)
            #expect(run.output == "kept\t1\n", "\(run.errors)")
        }

        @Test func timeBeforeANewClusterIsEmptyButCannotBeUndoneTo() throws {
            let run = try run(
                #"""
                { vikdb put c/a 1; vikdb put c/a 2; } >/dev/null
                vikdb history c/a -since 1h | grep -c put; vikdb diff -prefix c/ -since 1w | tail -1
                vikdb get c/a -at 1h30m; echo $?; vikdb scan -count -at @1767000000
                vikdb undo -prefix c/ -since 5m -yes >list; echo $?
                eval "$(grep -m1 'vikdb undo' list) -yes" >/dev/null; vikdb get c/a
                """#)
            #expect(run.output == "2\n+2\n1\n0\n5\n1\n", "\(run.errors)")
        }

        @Test func rejectedUndoSaysThatNothingWasChanged() throws {
            let run = try run(
                #"""
                vikdb token create admin -allow admin >admin 2>/dev/null; chmod 600 admin; export VIKDB_TOKEN=$(cat admin)
                before=$(vikdb put other 1); { vikdb put c/a 1; vikdb put c/b 1; } >/dev/null
                reader=$(vikdb token create reader -allow history:c/ 2>/dev/null); vikdb token mode enforce >/dev/null
                VIKDB_TOKEN=$reader vikdb undo -prefix c/ -since $before -yes >/dev/null; echo $?; ls state/vikdb/undo
                """#)
            #expect(run.output == "5\n" && run.errors.contains("Nothing was changed"), "\(run.errors)")
        }

        // MARK: The cases that the page must pass too

        struct Case: Decodable, CustomTestStringConvertible {
            struct Write: Decodable {
                let key: String
                let value: String?
                let `repeat`: Int?
                let count: Int?
                let ttl: Int?
                let touch, lease, expires: Bool?

                var keys: [String] { count.map { (0..<$0).map { key + String(format: "%04d", $0) } } ?? [key] }
                var text: String? { value.map { String(repeating: $0, count: self.repeat ?? 1) } }
            }

            let name: String
            let before, mistake, afterPlan, undone, afterUndo, takenBack: [Write]
            let plan: [String: Int]
            let conflicts: Int
            let transactions: Int?

            var testDescription: String { name }

            static let all: [Case] = {
                let url = URL(filePath: #filePath).deletingLastPathComponent().appending(
                    path: "../../Fixtures/Undo/cases.json")
                return try! JSONDecoder().decode([Case].self, from: Data(contentsOf: url))
            }()
        }

        private func apply(_ writes: [Case.Write], _ db: VikClient) async throws {
            for write in writes {
                let lease = write.lease == true ? try await db.grantLease(ttl: .seconds(3_600)) : nil
                let ttl = write.ttl.map { Duration.seconds($0) }
                let keys = write.keys.map { "p/" + $0 }
                for start in stride(from: 0, to: keys.count, by: 100) {
                    _ = try await db.transaction { operations in
                        for key in keys[start...].prefix(100) {
                            if write.touch == true {
                                operations.touch(key, expiresAfter: ttl!, version: nil)
                            } else if let text = write.text, let lease {
                                operations.put(key, text, expires: .with(lease))
                            } else if let text = write.text {
                                operations.put(key, text, expires: ttl.map { .after($0) } ?? .never)
                            } else {
                                operations.delete(key)
                            }
                        }
                    }
                }
            }
        }

        private func expect(_ state: [Case.Write], _ db: VikClient) async throws {
            let expected = state.flatMap { write in write.keys.map { ("p/" + $0, write.text) } }
            let found = try await db.scan(prefix: "p/").reduce(into: [String: String?]()) { found, entry in
                found[entry.key.string ?? ""] = entry.value.string
                let expires = state.contains { $0.expires == true && "p/" + $0.key == entry.key.string }
                #expect((entry.expiresIn != nil || entry.lease != nil) == expires, "\(entry.key)")
            }
            #expect(found == Dictionary(uniqueKeysWithValues: expected))
        }

        @Test(.serialized, arguments: Case.all) func commandPassesTheSharedCase(_ sample: Case) async throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let shell = CommandShell(node)
            let db = VikClient(["http://127.0.0.1:\(node.process.apiPort)"], timeout: .seconds(30))
            try await apply(sample.before, db)
            let since = try await db.put("other", "")
            try await apply(sample.mistake, db)
            let undo = try shell.start(
                "undo",
                Self.functions + #"""
                    answer 'vikdb undo -prefix p/ -since \#(since)' 'touch shown; until [ -e go ]; do sleep 0.05; done'
                    """#)
            try poll(for: "the plan") {
                FileManager.default.fileExists(atPath: shell.path("shown")) ? () : nil
            }
            try await apply(sample.afterPlan, db)
            let planned = try await db.put("other", "")
            TextFile.write("", to: shell.path("go"))
            #expect(try undo.wait() == .code(sample.conflicts > 0 ? 2 : sample.plan["leave"] == nil ? 0 : 5))

            let screen = TextFile.read(shell.path("screen"))
            for (action, count) in sample.plan { #expect(screen.contains("\(action) \(count) key") == (count > 0)) }
            #expect(screen.ranges(of: "conflict p/").count == sample.conflicts)
            try await expect(sample.undone, db)
            let versions = try await db.history(prefix: "p/", since: .version(planned)).reduce(into: Set<UInt64>()) {
                $0.insert($1.version)
            }
            #expect(versions.count == sample.transactions ?? versions.count)

            try await apply(sample.afterUndo, db)
            try shell.run(Self.functions + #"command=$(printed 'take this back' screen); eval "${command:-true} -yes""#)
            try await expect(sample.takenBack, db)
        }

        @Test func versionsAreTakenBackWithoutTheWritesBetweenAndAfterThem() throws {
            let run = try run(
                #"""
                put() { vikdb put "$@"; }
                { put a 0; put b 0; put c 0; put d 0; } >/dev/null
                one=$(printf 'put a 1\nput b 1\nput c 1\ndelete d\nput e 1' | vikdb txn >/dev/null; put mark 1)
                first=$(vikdb get a -output json | grep -o '"version":[0-9]*' | cut -d: -f2)
                put b theirs >/dev/null; two=$(put b 2); { put c theirs; put e 1; put other x; } >/dev/null
                vikdb undo -all -versions $first,$one,$two -yes >plan; echo $?; grep -c 'leave 1 key' plan; vikdb scan
                vikdb undo -all -versions 99999 -yes; echo $?
                """#)
            #expect(run.output == "2\n1\na\t0\nb\ttheirs\nc\ttheirs\nd\t0\nother\tx\n5\n", "\(run.errors)")
        }

        @Test func commandForASeriesLeavesOutAnotherAuthorsChange() throws {
            let run = try run(
                #"""
                for name in loop other; do vikdb token create $name -allow admin >$name; done
                vikdb token mode enforce -token-file loop; export VIKDB_TOKEN_FILE=loop
                printf '{"key":"YS8v%s","value":""}\n' $(seq 1000 1011) >keys
                { head -6 keys | vikdb import - -max-batch-pairs 1; vikdb put a/switch on -token-file other
                  tail -6 keys | vikdb import - -max-batch-pairs 1; } >log
                vikdb undo -prefix a/ -dry-run >plan; eval "$(printed 'back all of them' plan) -yes" >log
                vikdb get a/switch; vikdb scan -count
                """#)
            // After a pause between the imports, the series has only the second.
            #expect(["on\n1\n", "on\n7\n"].contains(run.output), "\(run.output) \(run.errors)")
        }
    }
}
