import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// A command does what was typed, or says that it does not.
    @Suite(.needs(.curl)) struct CommandInputTests {
        private let node: SingleNode
        private let shell: CommandShell

        init() throws {
            node = try SingleNode()
            shell = CommandShell(node)
        }

        private func transaction(_ script: String) throws -> Finished {
            TextFile.write(script, to: shell.path("script"))
            return try shell.run("vikdb txn < script")
        }

        @Test func transactionStoresAWordAsTypedUnlessItBeginsWithAQuote() throws {
            for (word, value) in [
                (#"{"host":"db 1","path":"a\"b"}"#, #"{"host":"db 1","path":"a\"b"}"#), (#"C:\new"#, #"C:\new"#),
                (#""a \"b\"\t""#, "a \"b\"\t"), ("#fff", "#fff"),
            ] {
                #expect(try transaction("# it's a \"comment\r\nput k \(word)\r\n").exit == .code(0))
                #expect(try shell.run("vikdb get k -output raw").output == value)
            }
            for line in [#"put k {"a": 1}"#, #"put k "a"b"#, #"put k 5"x"#] {
                let run = try transaction(line)
                #expect(run.exit == .code(64) && run.errors.contains("line 1"), "\(line): \(run.errors)")
            }
        }

        @Test func numberComparesNumbersAndValueWarnsThatItDoesNot() throws {
            try shell.run("vikdb put stock 9")
            let numeric = try transaction("if number stock > 49\nput sold yes")
            #expect(try numeric.exit != .code(0) && shell.run("vikdb get sold").exit == .code(1))
            #expect(try transaction("if number stock > -49\nput sold yes").exit == .code(0))
            #expect(try transaction("if value stock > 49\nget stock").errors.contains("if number"))
        }

        @Test func importReadsConsulsExportAndReportsAPartialOneFromEtcd() throws {
            TextFile.write(
                "[\n\t{\n\t\t\"key\": \"app/host\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"ZGIx\"\n\t}\n]\n",
                to: shell.path("a"))
            #expect(try shell.run("vikdb import a && vikdb scan").output == "imported 1 keys\napp/host\tdb1\n")
            TextFile.write(
                #"{"header":{},"kvs":[{"key":"YQ==","mod_revision":2,"value":"MQ=="}],"more":true}"#,
                to: shell.path("b"))
            let partial = try shell.run("vikdb import b")
            #expect(partial.exit != .code(0) && partial.errors.contains("--limit"), "\(partial.errors)")
        }

        @Test func closedStandardOutputPreventsAResultThatWouldBeLost() throws {
            for command in ["token create app -allow read-all", "lease grant 60", "secret", "backup -"] {
                let run = try shell.run("vikdb \(command) >&-")
                #expect(run.exit == .code(74), "\(command): \(run.errors)")
            }
            #expect(try shell.run("vikdb token list; vikdb lease show").output.isEmpty)
            #expect(try shell.run("vikdb put k v >&-").exit == .code(0))
        }

        @Test func getWaitsThroughAnOutage() throws {
            try node.stop()
            let waiter = try shell.start("get", "exec vikdb get k -wait 5m -timeout 100ms")
            // Longer than its timeout and one poll.
            sleep(7)
            #expect(waiter.ended == nil, "\(waiter.errors)")
            try node.process.start()
            try shell.run("vikdb put k v")
            #expect(try waiter.wait() == .code(0) && waiter.output == "v\n")
        }

        @Test func terminatingAWatchTerminatesItsCommandsChildren() throws {
            try shell.run("vikdb put k v")
            let watcher = try shell.start(
                "watch", #"exec vikdb watch k -initial -- sh -c 'sh -c "echo \$\$; exec sleep 600"; true'"#)
            let job = try poll(for: "the job") { pid_t(watcher.output.dropLast()) }
            defer { if ShellSession.isRunning(job) { kill(job, SIGKILL) } }
            watcher.signal(SIGTERM)
            try poll(for: "the end of the job") { ShellSession.isRunning(job) ? nil : () }
        }

        @Test func scanExportAndDryRunSelectByPrefix() throws {
            try shell.run("for key in a/1 a/b/1 a/b/2 a/c b/1; do vikdb put $key v; done")
            #expect(try shell.run("vikdb scan -prefix a/ -separator /").output == "a/1\tv\na/b/\na/c\tv\n")
            #expect(try shell.run("vikdb scan -separator / -count").output == "2\n")
            let preview = try shell.run("vikdb delete -prefix a/b -dry-run")
            #expect(preview.output == "2\n" && preview.errors.contains("would delete a/b/2"))
            #expect(try shell.run("vikdb backup b > /dev/null; vikdb export b -prefix a/ | wc -l").output == "4\n")
        }

        @Test func twoPrefixesAreRejectedInsteadOfOneBeingIgnored() throws {
            let run = try shell.run("vikdb put b v; vikdb delete -prefix a -prefix b")
            #expect(try run.exit == .code(64) && shell.run("vikdb get b").output == "v\n")
        }

        @Test(arguments: [
            ("scan -limit 1 -limit 2", "only the last"), ("scan -keys-only -output hex", "-key-encoding"),
            ("get k -tls-ca-file /etc/ssl/certs/ca-certificates.crt", "https://"),
        ])
        func flagWithoutEffectCausesAWarning(command: String, mention: String) throws {
            let run = try shell.run("vikdb " + command)
            #expect(run.errors.contains(mention), "\(run.errors)")
        }

        @Test func base64MayBeWrappedOrUnpadded() throws {
            let run = try shell.run(
                #"""
                v=$(seq 100 | tr -d '\n'); wrapped=$(printf %s "$v" | base64); url=$VIKDB_ENDPOINTS/kv
                {
                    curl -fsS -X PUT $url/YQ -d "{\"value\":\"$wrapped\"}"
                    curl -fsS $url/batch -d "{\"keys\":[\"Yg\",\"Yw\"],\"values\":[\"$wrapped\\r\",\"$wrapped\\n\"]}"
                    printf '{"key":"%s","value":"%s"}\n' ZA "$wrapped" ZQ "$wrapped" | vikdb import -
                    vikdb put -key-encoding base64 Zg "$v"
                } >/dev/null
                vikdb scan | grep -cx "[a-f].$v"
                curl -s -o /dev/null -w '%{http_code}' $url/batch -d '{"keys":["\n"],"values":[""]}'
                """#)
            #expect(run.output == "6\n400", "\(run.errors)")
        }

        @Test(arguments: ["lock job touch -h ran", "lock -ttl 5s job touch ran --help", "watch -key job touch -h ran"])
        func programWithoutASeparatorIsAUsageError(arguments: String) throws {
            let run = try shell.run("vikdb " + arguments)
            #expect(run.exit == .code(64))
            #expect(run.errors.contains("-- touch"), "\(run.errors)")
        }

        @Test func transactionIsNotReadBeyondTheLimitOfOperations() throws {
            let run = try shell.run("{ yes 'get k' | head -900000; echo invalid; } | vikdb txn")
            #expect(run.exit == .code(5))
            #expect(run.errors.contains("holds 1000 conditions"), "\(run.errors)")
        }
    }
}
