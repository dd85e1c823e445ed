import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The programs in `clients/examples`, each of which adds 1 to the same counter for every line of input.
    @Suite(.needs(.node, .javac)) struct LanguageExampleTests {
        private static let folder = Repository.root.shellQuoted + "/clients/examples"
        private static let commands = [
            "node": "node \(folder)/example.mjs", "java": "java \(folder)/VikDB.java",
        ]

        /// Feeds a program a few lines at a time until the file `stop` exists, and ends its input at `quit`.
        private static func script(_ name: String, _ command: String) -> String {
            """
            : >\(name).sent
            {
                until [ -e stop ]; do
                    pending=$(($(wc -l <\(name).sent) - $(grep -c ^counter: \(name).out)))
                    [ $pending -ge 20 ] || seq 10 | tee -a \(name).sent
                    sleep 0.05
                done
                touch \(name).stopped
                until [ -e quit ] || ! [ -e \(name).sent ]; do sleep 0.1; done
            } | VIKDB_TOKEN=$(cat demo.token) \(command)
            """
        }

        @Test func noIncrementIsLostOrRepeatedWhileLeadersAreKilledAndFrozen() throws {
            let secured = try SecuredCluster()
            let cluster = secured.cluster
            let shell = CommandShell(endpoints: secured.endpoints.map { $0 + "/" })
            let setUp = try shell.run(
                """
                set -e; export VIKDB_TOKEN_FILE=\(secured.rootTokenFile)
                vikdb token create demo -allow read:demo/,write:demo/ -timeout 1m >demo.token
                vikdb token create admin -allow admin >/dev/null
                vikdb token mode enforce
                vikdb put demo/counter 0 -ttl 1h
                """)
            try #require(setUp.exit == .code(0), "\(setUp.errors)")
            let programs = try Self.commands.map { try shell.start($0.key, Self.script($0.key, $0.value)) }
            defer {
                for name in ["stop", "quit"] { TextFile.write("", to: shell.path(name)) }
                extendLifetime((secured, programs))
            }

            func lines(_ file: String) -> [Substring] { TextFile.read(shell.path(file)).split(separator: "\n") }
            func counts(_ name: String) -> [Int] {
                lines(name + ".out").compactMap { $0.wholeMatch(of: /counter: (\d+)/).flatMap { Int($0.1) } }
            }
            func waitForEach(_ what: String, _ isDone: (String) -> Bool) throws {
                for name in Self.commands.keys {
                    try poll(for: "\(what) of \(name): \(lines(name + ".err"))") { isDone(name) ? () : nil }
                }
            }
            func waitForProgress() throws {
                let before = Dictionary(uniqueKeysWithValues: Self.commands.keys.map { ($0, counts($0).count) })
                try waitForEach("updates") { counts($0).count > before[$0]! + 5 }
            }
            func waitForLeader() throws -> NodeProcess {
                let token = TextFile.read(secured.rootTokenFile).filter { !$0.isNewline }
                return try poll(for: "a leader") {
                    cluster.nodes.first { node in
                        let status = try? node.client(timeout: 2)
                            .request("GET", "/cluster/status", headers: ["Authorization: Bearer " + token])
                        return (try? status?.json())?.isLeader == true
                    }
                }
            }

            try waitForProgress()
            for _ in 0..<Repetitions.choose(sample: 1, exhaustive: 3) {
                let killed = try waitForLeader()
                killed.kill()
                try waitForProgress()
                try killed.start()
                try killed.waitUntilReady()
                let frozen = try waitForLeader()
                frozen.signal(SIGSTOP)
                defer { frozen.signal(SIGCONT) }
                try waitForProgress()
            }

            TextFile.write("", to: shell.path("stop"))
            try waitForEach("the last update") {
                access(shell.path($0 + ".stopped"), F_OK) == 0 && counts($0).count == lines($0 + ".sent").count
            }
            // A lost update would repeat a number, and one that was applied twice would skip a number.
            let all = Self.commands.keys.flatMap(counts).sorted()
            #expect(all == Array(1...all.count))
            try waitForEach("the current folder") { name in
                let state = lines(name + ".out").last { $0.hasPrefix("folder: ") }
                return state?.contains(#""demo/counter":"\#(all.count)""#) == true
            }
            let counter = try shell.run("vikdb get demo/counter -output json -token-file demo.token")
            #expect(counter.output.contains("expires_in"), "the increments keep the TTL: \(counter.output)")
            TextFile.write("", to: shell.path("quit"))
            for program in programs { #expect(try program.wait() == .code(0)) }
            for name in Self.commands.keys { #expect(lines(name + ".out").first == "demo/\(name): hello") }
        }

        /// Copies an example to the shell's directory, and returns the command that runs it.
        ///
        /// - Parameters:
        ///   - port: replaces the default endpoints.
        ///   - code: replaces the demo after it has made the client `db`.
        private static func prepare(
            _ name: String, to shell: CommandShell, at port: Int, running code: String? = nil
        ) throws -> String {
            let examples: [String: (file: String, demo: String, end: String, command: String)] = [
                "node": ("example.mjs", #"await db.put("demo/"#, "\nprocess.exit(); }\nawait demo();", "node"),
                "java": ("VikDB.java", #"db.put("demo/"#, "\n}}", "java"),
            ]
            let example = try #require(examples[name])
            var text = TextFile.read(Repository.root + "/clients/examples/" + example.file)
                .replacing(/localhost:808\d/, with: "127.0.0.1:\(port)")
            if let code {
                let demo = try #require(text.firstRange(of: example.demo))
                text = String(text[..<demo.lowerBound]) + code + example.end
            }
            TextFile.write(text, to: shell.path(example.file))
            return "timeout 100 \(example.command) \(example.file)"
        }

        /// Runs code with a client of a new node. The output ends with the node's keys and values.
        private static func run(_ name: String, _ code: String) throws -> Finished {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let command = try prepare(name, to: shell, at: node.process.apiPort, running: code)
            return try shell.run("env -u VIKDB_ENDPOINTS \(command) && vikdb scan")
        }

        private static let writers: [String: String] = [
            "node": """
            await db.put("gone", "");
            await db.put("brief", "1", {}, 600);
            await db.update("brief", (value) => value + "0");
            console.log(await db.delete("gone", { "If-Match": '"999"' }), await db.delete("gone"));
            console.log(`${await db.increment("limit", 9007199254740993n, 600)} ${await db.increment("brief", -11)}`);
            """,
            "java": """
            db.put("gone", "", Map.of());
            db.put("brief", "1", Map.of(), Duration.ofMinutes(10));
            db.update("brief", value -> value.orElseThrow() + "0");
            System.out.println(db.delete("gone", Map.of("If-Match", "\\"999\\"")) + " " + db.delete("gone", Map.of()));
            System.out.println(
                db.increment("limit", 9007199254740993L, Duration.ofMinutes(10)) + " " + db.increment("brief", -11));
            """,
        ]

        @Test(arguments: ["node", "java"]) func deletesCountersAndTTLsWork(name: String) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let command = try Self.prepare(name, to: shell, at: node.process.apiPort, running: Self.writers[name])
            let listing = "vikdb scan -keys-only && vikdb scan -output json | grep -c expires_in"
            let run = try shell.run("env -u VIKDB_ENDPOINTS \(command) && \(listing)")
            #expect(run.output == "false true\n9007199254740993 -1\nbrief\nlimit\n2\n", "\(run.errors)")
        }

        @Test func importingExampleMjsDoesNotRunItsDemo() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            _ = try Self.prepare("node", to: shell, at: node.process.apiPort)
            TextFile.write(#"import "./example.mjs";"#, to: shell.path("program.mjs"))
            let run = try shell.run(
                "env -u VIKDB_ENDPOINTS timeout 100 node program.mjs </dev/null && vikdb scan -count")
            #expect(run.output == "0\n", "\(run.errors)")
        }

        @Test func nodePutReturnsTheETagForTheNextCondition() throws {
            let code = """
                const first = { "If-Match": await db.put("k", "1") };
                const second = await db.put("k", "2", first);
                console.log(second === (await db.get("k")).etag, await db.put("k", "3", first));
                """
            let run = try Self.run("node", code)
            #expect(run.output == "true null\nk\t2\n", "\(run.errors)")
        }

        @Test func nodeFollowWaitsForEachCall() throws {
            let code = """
                await db.put("config/mode", "old");
                await db.follow("config/", async ({ "config/mode": mode }) => {
                    if (mode === "old") {
                        await db.put("config/mode", "new");
                        await sleep(1000);
                    }
                    console.log(mode);
                    if (mode === "new") process.exit();
                });
                """
            let run = try Self.run("node", code)
            #expect(run.output == "old\nnew\nconfig/mode\tnew\n", "\(run.errors)")
        }

        private static let failingFollowers: [String: String] = [
            "node": """
            let calls = 0;
            await db.follow("config/", async (state) => {
                if (++calls === 1) throw new Error("cannot reload");
                console.log(JSON.stringify(state));
                process.exit();
            });
            """,
            "java": """
            var calls = new AtomicLong();
            db.follow("config/", state -> {
                if (calls.incrementAndGet() == 1) throw new IllegalStateException("cannot reload");
                System.out.println(state);
                System.exit(0);
            });
            """,
        ]

        @Test(arguments: ["node", "java"]) func followReportsAndRepeatsACallThatFails(name: String) throws {
            let code = try #require(Self.failingFollowers[name])
            let run = try Self.run(name, code)
            #expect(run.output == "{}\n" && run.errors.contains("cannot reload"), "\(run.output)\(run.errors)")
        }

        @Test func nodeRejectsKeysValuesAndConditionsOfTheWrongKind() throws {
            let code = """
                await db.put("k", "old");
                for (const call of [
                    () => db.put("k", { a: 1 }),
                    () => db.put("k"),
                    () => db.put(undefined, "new"),
                    () => db.put("k", "new", { ttl: 1 }),
                    () => db.put("k", "new", 60),
                    () => db.put("k", "new", {}, null),
                    () => db.delete("k", { version: "1" }),
                    () => db.put("k", "new", new Headers({ "If-None-Match": "*" })),
                    () => db.update("k", () => {}),
                    () => db.get(undefined),
                ]) await call().then(() => console.log(`accepted ${call}`), (error) => console.log(error.name));
                """
            let run = try Self.run("node", code)
            #expect(run.output == String(repeating: "TypeError\n", count: 10) + "k\told\n", "\(run.errors)")
        }

        @Test func javaRejectsAConditionThatItDoesNotKnow() throws {
            let code = """
                try {
                    db.put("k", "new", Map.of("ttl", "1"));
                } catch (IllegalArgumentException error) {
                    System.out.println("rejected");
                }
                """
            let run = try Self.run("java", code)
            #expect(run.output == "rejected\n", "\(run.errors)")
        }

        /// Each deletes the key between the read and the write of an update, as its expiry might.
        private static let interruptedUpdates: [String: String] = [
            "node": """
            await db.put("k", "old");
            await db.update("k", async (value) => {
                if (value) await fetch(`${endpoints.split(",")[0]}/raw/k`, { method: "DELETE" });
                return value ?? "missing";
            });
            """,
            "java": """
            db.put("k", "old", Map.of());
            var delete = HttpRequest.newBuilder(URI.create(db.endpoints.get(0) + "/raw/k")).DELETE().build();
            db.update("k", value -> {
                if (value.isPresent()) db.http.sendAsync(delete, HttpResponse.BodyHandlers.discarding()).join();
                return value.orElse("missing");
            });
            """,
        ]

        @Test(arguments: ["node", "java"]) func updateStartsOverIfTheKeyDisappears(name: String) throws {
            let code = try #require(Self.interruptedUpdates[name])
            let run = try Self.run(name, code)
            #expect(run.output == "k\tmissing\n", "\(run.errors)")
        }

        /// nginx changes the tags as compression does, but also for a client that does not ask for it.
        @Test(.needs(.nginx), arguments: ["node", "java"], [#"W/"$1""#, #""$1-gzip""#])
        func updateAndFollowWorkBehindAProxyThatChangesTags(name: String, tag: String) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let port = Ports.take()
            let configuration = #"""
                pid nginx.pid; daemon off; master_process off;
                events {}
                http {
                    access_log off;
                    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
                    uwsgi_temp_path tmp; scgi_temp_path tmp;
                    map $upstream_http_etag $tag { '~(\d+)' '\#(tag)'; }
                    server {
                        listen 127.0.0.1:\#(port);
                        proxy_hide_header ETag;
                        add_header ETag $tag;
                        location / { proxy_pass http://127.0.0.1:\#(node.process.apiPort); }
                    }
                }
                """#
            TextFile.write(configuration, to: shell.path("nginx.conf"))
            let proxy = try shell.start("nginx", "exec nginx -p $PWD -e error.log -c nginx.conf")
            defer { proxy.kill() }
            let command = try Self.prepare(name, to: shell, at: port)
            let file = shell.path(name == "node" ? "example.mjs" : "VikDB.java")
            let update = #"db.update("demo/counter", old \#(name == "node" ? "=>" : "->") "2")"#
            TextFile.write(TextFile.read(file).replacing(/db\.increment\("demo\/counter".*?\)/, with: update), to: file)
            // The program retries until nginx listens. A state that is printed twice shows that `follow` does not wait.
            let script = """
                vikdb put demo/counter 1 >/dev/null
                { timeout 100 sh -c 'until grep -qs ^folder: out; do sleep 0.1; done'; sleep 1; echo; } |
                    env -u VIKDB_ENDPOINTS \(command) >out
                uniq -d out; grep ^counter: out
                """
            let run = try shell.run(script)
            #expect(run.output == "counter: 2\n", "\(run.errors)\(proxy.errors)")
        }

        @Test(arguments: ["node", "java"]) func tokenComesFromItsVariableOrElseFromItsFile(name: String) throws {
            let secured = try SecuredCluster()
            let shell = CommandShell(endpoints: secured.endpoints)
            defer { extendLifetime((secured, shell)) }
            let command = try Self.prepare(name, to: shell, at: secured.cluster.nodes[0].apiPort)
            let script = """
                export VIKDB_TOKEN_FILE=\(secured.rootTokenFile)
                vikdb token create admin -allow admin -timeout 1m >right
                vikdb token mode enforce >/dev/null
                echo admin.wrong >wrong; : >empty
                try() { env "$@" \(command) >/dev/null && echo accepted || echo failed; }
                try VIKDB_TOKEN_FILE=right
                try VIKDB_TOKEN_FILE=right VIKDB_TOKEN=
                try VIKDB_TOKEN_FILE=wrong VIKDB_TOKEN=$(cat right)
                try VIKDB_TOKEN_FILE=empty
                """
            let run = try shell.run(script)
            #expect(run.output == "accepted\naccepted\naccepted\nfailed\n", "\(run.errors)")
            #expect(run.errors.contains("VIKDB_TOKEN_FILE has no effect"), "\(run.errors)")
            #expect(run.errors.contains("VIKDB_TOKEN_FILE is empty"), "\(run.errors)")
        }

        @Test(arguments: ["node", "java"]) func emptyEndpointsAreAnError(name: String) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let command = try Self.prepare(name, to: shell, at: node.process.apiPort)
            let run = try shell.run("VIKDB_ENDPOINTS= \(command) || vikdb scan -count")
            #expect(run.output == "0\n" && run.errors.contains("VIKDB_ENDPOINTS is empty"), "\(run.errors)")
        }
    }
}
