import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The commands of docs/migrating.md that need another store.
    @Suite struct RedisImportTests {
        /// Mimics `redis-cli` for a string, a list, and a string deleted since the scan.
        private static let redis = #"""
            #!/bin/sh
            case "$*" in
              --scan) printf '  a key \nlist\ngone\n' ;;
              'type   a key ') echo string ;;
              'type list') echo list ;;
              type*) echo none ;;
              '--raw get   a key ') printf ' a\0value\n\n' ;;
              '--raw get list') echo 'WRONGTYPE Operation against a key holding the wrong kind of value' ;;
              *) echo ;;
            esac
            """#

        @Test func documentedRedisImportCopiesOnlyStringsByteForByte() throws {
            let page = TextFile.read(Repository.root + "/docs/migrating.md")
            let start = try #require(page.firstRange(of: "# from Redis")).lowerBound
            let end = try #require(page[start...].firstRange(of: "\n```")).lowerBound
            let recipe = page[start..<end]
            let single = try SingleNode()
            let directory = TemporaryDirectory()
            defer { extendLifetime((single, directory)) }
            TextFile.write(Self.redis, to: directory.path + "/redis-cli")
            #expect(chmod(directory.path + "/redis-cli", 0o700) == 0)
            #expect(symlink(Program.vikdb, directory.path + "/vikdb") == 0)
            let endpoints = "VIKDB_ENDPOINTS=http://127.0.0.1:\(single.process.apiPort)"
            let run = try Finished(
                "/usr/bin/env", [endpoints, "/bin/sh", "-c", "PATH=\(directory.path):$PATH; \(recipe)\nvikdb scan"])
            #expect(run.output == "imported 1 keys\n  a key \t a\\u{0}value\\n\n", "\(run.errors)")
        }
    }
}
