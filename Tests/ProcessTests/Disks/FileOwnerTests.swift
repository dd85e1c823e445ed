import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Commands that root runs on the files of a service, which runs as another user.
    @Suite(.needs(.otherUsers)) struct FileOwnerTests {
        private static let user = 65_534
        /// The user may be unable to reach the build directory, so the program is passed as a descriptor.
        private static let asService =
            "exec setpriv --reuid \(user) --regid \(user) --clear-groups /proc/self/fd/3 3<\"$(command -v vikdb)\""
        private static let directories = "-data-dir service/data -audit-log service/audit.log"

        private let port = Ports.take()
        private let shell: CommandShell

        init() throws {
            shell = CommandShell(endpoints: ["127.0.0.1:\(port)"])
            try succeed("chmod 755 . && install -d -o \(Self.user) -g \(Self.user) -m 750 service")
        }

        @discardableResult
        private func succeed(_ script: String) throws -> String {
            let run = try shell.run(script)
            try #require(run.exit == .code(0), "\(script): \(run.errors)")
            return run.output
        }

        /// Runs `script` while a node is up.
        @discardableResult
        private func withNode(_ program: String, _ flags: String = directories, _ script: String) throws -> String {
            let node = try shell.start("node", "\(program) -addr 127.0.0.1:\(port) \(flags)")
            defer { node.kill() }
            let run = try shell.run(script)
            try #require(run.exit == .code(0), "\(run.errors)\n\(node.errors)")
            node.signal(SIGTERM)
            #expect(try node.wait() == .code(0))
            return run.output
        }

        private func expectServiceToRead(_ flags: String = directories) throws {
            #expect(try succeed("find service ! -uid \(Self.user) -o ! -gid \(Self.user)") == "")
            #expect(try withNode(Self.asService, flags, "vikdb get a -timeout 60").hasPrefix("b"))
        }

        @Test func storeThatRootHasRunAndInspectedStillBelongsToTheService() throws {
            try withNode("exec vikdb", Self.directories, "vikdb put a b -timeout 60")
            try succeed("vikdb check service/data && vikdb dump service/data/wal/store-id")
            try expectServiceToRead()
        }

        @Test func auditLogThatRootReopensBelongsToTheService() throws {
            try withNode(
                "echo $$ > node.pid; exec vikdb", Self.directories,
                """
                vikdb put a b -timeout 60 && rm service/audit.log && kill -HUP $(cat node.pid) || exit
                until [ -e service/audit.log ]; do sleep 0.1; done
                """)
            try expectServiceToRead()
        }

        @Test func archiveAndRestoredStoreBelongToTheService() throws {
            try withNode(
                "exec vikdb", "-data-dir original",
                """
                vikdb put a b -timeout 60 || exit
                vikdb backup -follow service/archive &
                until vikdb status | grep -q '^archive' || ! kill -0 $!; do sleep 0.1; done
                kill $! && wait $!
                """)
            try succeed("vikdb restore service/archive -data-dir service/data")
            try expectServiceToRead()
        }

        @Test func recoveredStoreBelongsToTheService() throws {
            let ports = (0..<3).map { _ in Ports.take() }
            let cluster = ports.map { "127.0.0.1:\($0)" }.joined(separator: ",")
            try withNode("exec vikdb", "-data-dir original", "vikdb put a b -timeout 60 && vikdb backup file")
            try succeed(
                """
                vikdb restore file -cluster \(cluster) -data-dir node% && mv node1 service/data &&
                chown -R \(Self.user):\(Self.user) service &&
                vikdb recover service/data -no-archive -lost 127.0.0.1:\(ports[1]),127.0.0.1:\(ports[2]) -yes-i-lose-what-others-have
                """)
            try expectServiceToRead(
                "-data-dir service/data -node-id node1 -cluster \(cluster) -replication-port \(ports[0])")
        }

        @Test func renewedCertificateKeepsItsOwnerAndGroup() throws {
            let files = "certs/a.key certs/a.pem certs/ca.pem"
            try succeed(
                """
                vikdb certs a && chown 0:\(Self.user) certs/a.key && chmod 640 certs/a.key &&
                chown \(Self.user) certs/a.pem && chmod 644 certs/*.pem
                """)
            let before = try succeed("stat -c '%u %g %a' \(files)")
            try succeed("umask 077; vikdb certs -renew-authority -renew a")
            #expect(try succeed("stat -c '%u %g %a' \(files)") == before)
        }

        @Test func directoryThatEverybodyMayWriteToGivesItsOwnerNothing() throws {
            try succeed("chmod 1777 service")
            try withNode("exec vikdb", Self.directories, "vikdb put a b -timeout 60")
            #expect(try succeed("find service -mindepth 1 ! -uid 0") == "")
        }

        @Test func storeOfAnotherUserIsRejectedWithAdvice() throws {
            try withNode("exec vikdb", Self.directories, "vikdb put a b -timeout 60")
            let run = try shell.run("chown 0 service/data/wal/lock; \(Self.asService) -addr :0 \(Self.directories)")
            #expect(run.exit == .code(1) && run.errors.contains("runs as user \(Self.user)"), "\(run.errors)")
        }
    }
}
