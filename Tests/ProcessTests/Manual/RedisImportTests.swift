import Testing
import VikTestSupport

extension ProcessTests {
    /// The examples and the commands of docs/etcd.md that need another store.
    @Suite struct RedisImportTests {
        /// Begins each mimicked program. Its call number `FAILING` gets an error reply, after which `redis-cli` exits
        /// with 0 unless it was given `-e`.
        private static let prologue = #"""
            #!/bin/sh
            echo >>calls
            if [ "$(wc -l <calls)" = "$FAILING" ]; then
              case "$0 $1" in *'redis-cli -e' | *etcdctl* | *consul*) exit 1 ;; esac
              echo 'LOADING Redis is loading the dataset in memory'; exit
            fi
            [ "$1" != -e ] || shift

            """#

        /// Mimics `redis-cli` for a string, a list, and a string deleted since the scan.
        private static let redis = #"""
            case "$*" in
              --scan) printf '  a key \nlist\ngone\n' ;;
              'type   a key ') echo string ;;
              'type list') echo list ;;
              type*) echo none ;;
              '--raw get   a key ') printf ' a\0value\n\n' ;;
              '--raw get list') echo 'WRONGTYPE Operation against a key holding the wrong kind of value' ;;
              ttl*) echo -1 ;;
              *) echo ;;
            esac
            """#

        /// Mimics `redis-cli` and `etcdctl` as they store keys, and records each write in the file `stored`.
        private static let target = #"""
            case "$*" in
              'lease grant '*) echo "lease l$3 granted with TTL($3s)" ;;
              *) echo "$* <$([ $# = 6 ] || cat)>" >>stored ;;
            esac
            """#

        /// Has the keys a, b, c, d and e.
        private static let export = """
            {"key":"YQ==","value":"MQ==","expires_in":60}
            {"key":"Yg==","value":"MQ==","expires_in":0}
            {"key":"Yw==","value":"MQ==","lease":7}
            {"key":"ZA==","value":""}
            {"key":"ZQ==","value":"Mg=="}

            """

        private let page = ManualPage("etcd.md")

        /// Runs a recipe, with `mimic` as the other stores' programs.
        private func run(_ recipe: String, in shell: CommandShell, mimic: String, failing call: Int = 0) throws
            -> Finished
        {
            TextFile.write(Self.prologue + mimic, to: shell.path("mimic"))
            TextFile.write(recipe, to: shell.path("recipe.sh"))
            let script = """
                chmod +x mimic; rm -f calls stored
                for name in redis-cli etcdctl consul; do ln -sf mimic $name; done
                PATH=$PWD:$PATH FAILING=\(call) bash recipe.sh
                """
            return try shell.run(script)
        }

        @Test func documentedRedisImportCopiesOnlyStringsByteForByte() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let recipe = Example("import-from-redis.sh").text
            let result = try run(recipe + "vikdb scan", in: shell, mimic: Self.redis)
            #expect(result.output == "imported 1 keys\n  a key \t a\\u{0}value\\n\n", "\(result.errors)")
            #expect(result.errors.contains("skipped list"), "\(result.errors)")
        }

        @Test func redisImportFailsAndStoresNothingIfAnyCallFails() throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let recipe = Example("import-from-redis.sh").text
            for call in 1...6 {
                let result = try run(recipe, in: shell, mimic: Self.redis, failing: call)
                #expect(result.exit != .code(0), "call \(call): \(result.output)")
            }
            #expect(try shell.run("vikdb scan -count").output == "0\n")
        }

        @Test(arguments: ["etcdctl get", "consul kv"]) func failedExportIsNotImportedAsEmpty(command: String) throws {
            let node = try SingleNode()
            let shell = CommandShell(node)
            defer { extendLifetime((node, shell)) }
            let lines = try page.block(containing: command).split(separator: "\n")
            let recipe = try #require(lines.first { $0.hasPrefix(command) })
            let result = try run(String(recipe), in: shell, mimic: "", failing: 1)
            #expect(result.exit != .code(0) && result.output == "", "\(result.output)")
        }

        /// A Redis key gets its TTL in the same command as its value, so that no failure leaves it permanent.
        @Test(
            .needs(.jq),
            arguments: [
                ("etcd", "put --lease l60 -- a <1>\nput --lease 0 -- d  <>\nput --lease 0 -- e <2>\n"),
                ("redis", "-x setex a 60 <1>\n-x set d <>\n-x set e <2>\n"),
            ])
        func exportCopiesAllKeysButThoseExpiredOrLeased(store: String, writes: String) throws {
            let shell = CommandShell()
            defer { extendLifetime(shell) }
            TextFile.write(Self.export, to: shell.path("keys.ndjson"))
            let recipe = Example("export-to-\(store).sh").text
            let result = try run(recipe, in: shell, mimic: Self.target)
            #expect(result.exit == .code(0), "\(result.errors)")
            #expect(TextFile.read(shell.path("stored")) == writes)
        }

        @Test(.needs(.jq), arguments: ["etcd", "redis"])
        func exportFailsIfItCannotCopyEveryKey(store: String) throws {
            let shell = CommandShell()
            defer { extendLifetime(shell) }
            let recipe = Example("export-to-\(store).sh").text
            TextFile.write(Self.export, to: shell.path("keys.ndjson"))
            for call in 1...3 {
                let result = try run(recipe, in: shell, mimic: Self.target, failing: call)
                #expect(result.exit != .code(0), "call \(call)")
            }
            // A file that is cut short, a key that ends with a newline, and one with a zero byte.
            for line in [#"{"key":"Zg"#, #"{"key":"YQo=","value":"Mg=="}"#, #"{"key":"YQBh","value":"Mg=="}"#] {
                TextFile.write(Self.export + line, to: shell.path("keys.ndjson"))
                let result = try run(recipe, in: shell, mimic: Self.target)
                #expect(result.exit != .code(0), "\(line)")
            }
        }
    }
}
