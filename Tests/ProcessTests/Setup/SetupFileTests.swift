import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// The steps of `vikdb setup` that need no running node.
    @Suite struct SetupFileTests {
        /// Runs an installation into `node`, which must fail with this message and change nothing there.
        private static func expectRejection(
            of bundle: String, saying cause: String, by setup: LoopbackSetup,
            sourceLocation: SourceLocation = #_sourceLocation
        ) throws {
            let before = try setup.fingerprint(of: "node")
            let run = try setup.shell.run("vikdb setup install \(bundle) -into node")
            #expect(run.exit == .code(1), "\(cause)", sourceLocation: sourceLocation)
            #expect(run.errors.contains(cause), "\(run.errors)", sourceLocation: sourceLocation)
            #expect(try setup.fingerprint(of: "node") == before, sourceLocation: sourceLocation)
        }

        @Test func bundleHoldsOnlyItsOwnNodesKey() throws {
            let setup = try LoopbackSetup()
            try setup.succeed("for n in 1 2; do vikdb setup install prod/node$n.bundle -into node$n; done")
            let bundle = TextFile.read(setup.shell.path("prod/node1.bundle"))
            func holds(_ key: String) -> Bool {
                // The first line of Base64 is much the same in all keys.
                bundle.contains(TextFile.read(setup.shell.path(key)).split(separator: "\n")[2])
            }
            #expect(holds("node1/node.key"))
            #expect(!holds("node2/node.key"))
            #expect(!holds("prod/ca.key"))
        }

        @Test func secretsArePrivateWhateverTheUmask() throws {
            let shell = CommandShell()
            let run = try shell.run(
                """
                umask 0; mkdir prod; vikdb setup create prod 127.0.0.1 > /dev/null
                vikdb setup install prod/node1.bundle -into node > /dev/null
                find prod node -perm /077 | sort
                """)
            #expect(
                run.output
                    == "node/ca.pem\nnode/data/founders\nnode/data/owner\nnode/node.pem\nnode/vikdb.conf\nprod/ca.pem\n"
            )
        }

        @Test func createCanBeRepeatedAfterAnInterruptionButSparesAnAuthorityWithoutAnInventory() throws {
            let setup = try LoopbackSetup()
            // The limit ends it at the first bundle, which is larger than the files before.
            #expect(try setup.shell.run("ulimit -c 0 -f 1; vikdb setup create new 127.0.0.1").exit != .code(0))
            try setup.succeed("test -e new/ca.key; vikdb setup create new 127.0.0.1; rm new/inventory.json")
            #expect(try setup.shell.run("vikdb setup create new 127.0.0.1").errors.contains("is not empty"))
        }

        @Test func createNeverReplacesACluster() throws {
            let setup = try LoopbackSetup()
            let before = try setup.fingerprint(of: "prod")
            let run = try setup.shell.run("vikdb setup create prod 127.0.0.9")
            #expect(run.exit == .code(1))
            #expect(run.errors.contains("holds a cluster already"), "\(run.errors)")
            #expect(try setup.fingerprint(of: "prod") == before)
        }

        @Test(arguments: [
            ("10.0.0.1 10.0.0.2 10.0.0.3", "expected a directory before the machines"),
            ("prod 10.0.0.1:8081", "-replication-port"), ("prod 10.0.0.256", "not a host name or address"),
            ("prod 1::2::3", "not a host name or address"), ("prod 0.0.0.0", "all interfaces"),
            ("prod db1 DB1 db3", "name each machine once"), ("prod localhost 10.0.0.2", "loopback"),
            ("prod db1 -api-port 8081", "must differ"), ("prod db1 -api-prot 9", "did you mean -api-port"),
            ("prod db{1..16}", "at most 15"),
        ])
        func invalidArgumentsCreateNothing(arguments: String, cause: String) throws {
            let run = try CommandShell().run("vikdb setup create \(arguments); status=$?; ls; exit $status")
            #expect(run.exit == .code(64))
            #expect(run.errors.contains(cause), "\(run.errors)")
            #expect(run.output.isEmpty)
        }

        @Test func createPrintsRulesForBothAddressFamiliesAndWarnsOfAnEvenNumber() throws {
            let run = try CommandShell().run("vikdb setup create 'my prod' 192.0.2.1,db1.example '[2001:db8::2]'")
            #expect(run.exit == .code(0))
            #expect(run.output.contains("    ip saddr 192.0.2.1 tcp dport 8081 accept\n"))
            #expect(run.output.contains("    ip6 saddr 2001:db8::2 tcp dport 8081 accept\n"))
            #expect(run.output.contains("    vikdb setup apply 'my prod'\n"))
            #expect(run.errors.contains("use an odd number"))
        }

        @Test func rulesWithHostNamesSayToUseAddresses() throws {
            #expect(try CommandShell().run("vikdb setup create prod db1").output.contains("Replace the names"))
            #expect(try !CommandShell().run("vikdb setup create prod 192.0.2.1").output.contains("Replace the names"))
        }

        @Test func renewalStartsNoNode() throws {
            let setup = try LoopbackSetup()
            try setup.succeed("vikdb setup install prod/node1.bundle -into node; vikdb setup renew prod")
            let output = try setup.succeed("vikdb setup install prod/node1.bundle -into node").output
            #expect(output.hasPrefix("Renewed"))
            #expect(!output.contains("Start it"), "\(output)")
        }

        @Test func damagedBundlesAreRejected() throws {
            let setup = try LoopbackSetup()
            let damages = [
                ("head -n -1 prod/node1.bundle", "truncated"), ("head -c -9 prod/node1.bundle", "checksum"),
                ("sed s/node1/node2/ prod/node1.bundle", "checksum"), ("true", "empty"),
                ("cat prod/ca.pem", "not a bundle"), ("cat prod/*.bundle", "several bundles"),
                ("sed '1s/1$/2/' prod/node1.bundle", "upgrade vikdb"),
            ]
            for (damage, cause) in damages {
                try setup.succeed("\(damage) > damaged")
                try Self.expectRejection(of: "damaged", saying: cause, by: setup)
            }
        }

        @Test func bundleMeansTheSameHoweverItWasSaved() throws {
            let setup = try LoopbackSetup()
            try setup.succeed("vikdb setup install prod/node1.bundle -into node")
            let expected = try setup.fingerprint(of: "node")
            let editors = ["sed 's/$/\\r/'", "iconv -t UTF-16", "sed 's/.*/  & \\n/'", "head -c -1"]
            for editor in editors {
                try setup.succeed("rm -r node; \(editor) < prod/node1.bundle > saved")
                try setup.succeed("vikdb setup install saved -into node")
                #expect(try setup.fingerprint(of: "node") == expected, "\(editor)")
            }
        }

        @Test func anotherNodesSettingsAndDataAreLeftAlone() throws {
            let setup = try LoopbackSetup()
            try setup.succeed("vikdb setup create other 127.0.0.1; vikdb setup install prod/node1.bundle -into node")
            try Self.expectRejection(of: "prod/node2.bundle", saying: "this machine is node1", by: setup)
            try Self.expectRejection(of: "other/node1.bundle", saying: "another cluster", by: setup)

            try setup.succeed("rm node/vikdb.conf")
            try Self.expectRejection(of: "other/node1.bundle", saying: "is not from this bundle", by: setup)

            try setup.succeed(
                "find node -maxdepth 1 -type f -delete; mkdir node/data/wal; touch node/data/wal/store-id")
            try Self.expectRejection(of: "other/node1.bundle", saying: "data of another node", by: setup)
            try Self.expectRejection(of: "prod/node2.bundle", saying: "data of another node", by: setup)

            try setup.succeed("echo 'log-level = debug' > node/vikdb.conf")
            try Self.expectRejection(of: "prod/node1.bundle", saying: "settings of its own", by: setup)

            // As after a purge that kept the data.
            try setup.succeed("rm node/vikdb.conf; vikdb setup install prod/node1.bundle -into node")
        }

        @Test func foreignAddressNeedsTheFlagForNAT() throws {
            let setup = try LoopbackSetup(hosts: "192.0.2.1")
            try Self.expectRejection(of: "prod/node1.bundle", saying: "-behind-nat", by: setup)
            try setup.succeed("vikdb setup install prod/node1.bundle -into node -behind-nat")
            let settings = TextFile.read(setup.shell.path("node/vikdb.conf"))
            #expect(settings.contains("advertise-replication = 192.0.2.1:\(setup.replicationPort)\n"))
        }

        @Test func renewalReplacesOnlyCertificatesAndNeverWithOlderOnes() throws {
            let setup = try LoopbackSetup()
            // Certificates are dated in whole seconds.
            try setup.succeed(
                """
                vikdb setup install prod/node1.bundle -into node
                vikdb setup create other 127.0.0.1
                cat other/ca.pem >> node/ca.pem
                vikdb secret > node/cluster.secret; : > node/root.token; echo 'log-level = debug' >> node/vikdb.conf
                cp -r node before; cp prod/node1.bundle old.bundle; sleep 1.1
                vikdb certs -dir prod -renew-authority
                vikdb setup renew prod -days 30
                """)
            let renewal = try setup.shell.run("vikdb setup install prod/node1.bundle -into node")
            #expect(renewal.exit == .code(1) && renewal.errors.contains("keeps its cluster secret"))
            let changed = try setup.shell.run("diff -rq before node | cut -d ' ' -f 4").output
            #expect(changed == "node/ca.pem\nnode/node.key\nnode/node.pem\n")
            try setup.succeed("cat prod/ca.pem other/ca.pem | cmp - node/ca.pem")
            try Self.expectRejection(of: "old.bundle", saying: "is newer than", by: setup)
        }

        @Test func repeatedInstallationStartsNoNodeWhoseDiskIsMissing() throws {
            let setup = try LoopbackSetup()
            let install = "vikdb setup install prod/node1.bundle -into node"
            try setup.succeed(install)
            #expect(try setup.succeed(install).output.contains("Start it"))
            #expect(try !setup.succeed("rm -r node/data; " + install).output.contains("Start it"))
        }

        @Test func invalidInventoryIsExplained() throws {
            let setup = try LoopbackSetup()
            try setup.succeed("cp prod/inventory.json good")
            let edits = [
                ("s/127.0.0.2/no host/", "hosts of node2"), ("s/node2/..\\/x/", "is not a name"),
                ("s/founder/lost/", "the field state"), ("$d", "not valid JSON"),
            ]
            for (edit, cause) in edits {
                let run = try setup.shell.run("sed '\(edit)' good > prod/inventory.json; vikdb setup renew prod")
                #expect(run.exit == .code(1))
                #expect(run.errors.contains(cause), "\(run.errors)")
            }
        }
    }
}
