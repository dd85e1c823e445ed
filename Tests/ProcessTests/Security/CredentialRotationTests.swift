import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// Secrets and certificates that change while the nodes run.
    @Suite(.needs(.curl)) struct CredentialRotationTests {
        private static func vikdb(_ arguments: [String]) throws -> Finished {
            let run = try Finished(Program.vikdb, arguments)
            try #require(run.exit == .code(0), "\(run.errors)")
            return run
        }

        /// Follows the procedure in docs/security.md, reloading with SIGHUP.
        @Test func secretIsRotatedUnderLoadWithoutFailedRequests() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let path = directory.path + "/secret"
            let old = try Self.vikdb(["secret"]).output
            let new = try Self.vikdb(["secret"]).output
            TextFile.write(old, to: path)
            let cluster = ClusterProcess(flags: ["-cluster-secret-file", path] + ClusterProcess.stableLeaderFlags)
            defer { extendLifetime(cluster) }
            try cluster.start()
            let load = RecordedLoad(cluster)
            defer { load.cancel() }
            load.start(seed: 12)
            var taken = 0
            for contents in [old + new, new + old, new] {
                TextFile.write(contents, to: path)
                taken += 1
                for node in cluster.nodes {
                    node.signal(SIGHUP)
                    _ = try poll(for: "the new file at \(node.nodeName)") {
                        node.log.split(separator: "\n").count { $0.contains("reloaded a file") } >= taken
                            ? true : nil
                    }
                    usleep(300_000)
                }
            }
            let history = try load.finish()
            print("a secret replaced under load: \(history.failures)")
            #expect(history.operations.allSatisfy { $0.outcome == .ok }, "\(history.failures)")
            try judge(history)

            // A node with only the old secret is now rejected.
            let node = cluster.nodes[0]
            node.kill()
            // The running nodes would reload the shared file if it changed.
            let oldPath = directory.path + "/old"
            TextFile.write(old, to: oldPath)
            try node.start(adding: ["-cluster-secret-file", oldPath])
            _ = try poll(for: "a refusal") {
                node.log.contains("does not hold this node's secret") ? true : nil
            }
        }

        @Test func apiCertificateIsReloadedOnlyWhenItsFilesAreValid() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let root = directory.path
            _ = try Self.vikdb(["certs", "-dir", root + "/old", "127.0.0.1,localhost"])
            _ = try Self.vikdb(["certs", "-dir", root + "/new", "127.0.0.1,localhost"])
            func use(_ name: String) {
                for kind in ["pem", "key"] {
                    TextFile.write(TextFile.read("\(root)/\(name)/127.0.0.1.\(kind)"), to: "\(root)/api.\(kind)")
                }
            }
            use("old")
            let node = NodeProcess(
                nodeName: "node", apiPort: Ports.take(), directory: root + "/node",
                flags: ["-tls-cert-file", root + "/api.pem", "-tls-key-file", root + "/api.key"])
            defer { node.kill() }
            try node.start()
            func isTrusted(by name: String) throws -> Bool {
                let url = "https://127.0.0.1:\(node.apiPort)/readyz"
                return try Finished("/usr/bin/env", ["curl", "-sS", "--cacert", "\(root)/\(name)/ca.pem", url]).exit
                    == .code(0)
            }
            _ = try poll(for: "an answer; the log:\n\(node.log)") { try isTrusted(by: "old") ? true : nil }

            // A certificate without its key is rejected, and the old pair stays in use.
            TextFile.write(TextFile.read("\(root)/new/127.0.0.1.pem"), to: root + "/api.pem")
            node.signal(SIGHUP)
            _ = try poll(for: "a complaint") {
                node.log.contains("their former contents stay in use: -tls-key-file") ? true : nil
            }
            #expect(try isTrusted(by: "old"))

            // Once the directory is private again, the files are reloaded without a signal or a further change.
            try #require(chmod(root, 0o777) == 0)
            use("new")
            node.signal(SIGHUP)
            _ = try poll(for: "another complaint") {
                node.log.contains("everybody can replace it") ? true : nil
            }
            try #require(chmod(root, 0o700) == 0)
            _ = try poll(for: "the new certificate") { try isTrusted(by: "new") ? true : nil }
            #expect(try !isTrusted(by: "old"))
        }

        /// These files are readable, but would isolate the node.
        @Test func certificatesThatWouldIsolateTheNodeAreNotReloaded() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let root = directory.path
            for name in ["own", "other"] { _ = try Self.vikdb(["certs", "-dir", "\(root)/\(name)", "127.0.0.1"]) }
            func use(_ source: String, as name: String) {
                TextFile.write(TextFile.read("\(root)/\(source)"), to: "\(root)/\(name)")
            }
            use("own/ca.pem", as: "ca")
            let cluster = ClusterProcess(flags: [
                "-peer-cert-file", root + "/own/127.0.0.1.pem", "-peer-key-file", root + "/own/127.0.0.1.key",
                "-peer-ca-file", root + "/ca",
            ])
            defer { extendLifetime(cluster) }
            try cluster.start()
            let node = try cluster.waitForLeader()
            for (source, sentence) in [
                ("other/ca.pem", "which is not trusted"),
                ("own/127.0.0.1.pem", "may not sign others"),
            ] {
                use(source, as: "ca")
                for node in cluster.nodes { node.signal(SIGHUP) }
                for node in cluster.nodes {
                    _ = try poll(for: "a complaint") { node.log.contains(sentence) ? true : nil }
                }
            }
            // Restarting one node shows that the others still accept it.
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)
            use("own/ca.pem", as: "ca")
            let follower = try #require(cluster.nodes.first { $0 !== node })
            follower.kill()
            try follower.start()
            try follower.waitUntilReady()
            follower.signal(SIGHUP)
            _ = try poll(for: "a word about nothing new") {
                follower.log.contains("no secret or certificate file has changed") ? true : nil
            }
        }

        @Test func certsReplacesACertificateOnlyWithRenew() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let certs = ["certs", "-dir", directory.path]
            _ = try Self.vikdb(certs + ["a"])
            let old = TextFile.read(directory.path + "/a.key")
            let authority = TextFile.read(directory.path + "/ca.pem")
            unlink(directory.path + "/a.key")
            let rejected = try Finished(Program.vikdb, certs + ["a"])
            #expect(rejected.exit == .code(1) && rejected.errors.contains("-renew replaces it"), "\(rejected.errors)")
            #expect(access(directory.path + "/a.key", F_OK) != 0)
            _ = try Self.vikdb(certs + ["-renew", "a"])
            #expect(TextFile.read(directory.path + "/a.key") != old)
            #expect(TextFile.read(directory.path + "/ca.pem") == authority)
            for name in ["ca", "1.2.3", String(repeating: "a", count: 64)] {
                #expect(try Finished(Program.vikdb, certs + [name]).exit == .code(64), "\(name)")
            }
        }

        /// An expired CA's certificates are rejected everywhere. Renewing the CA makes them valid again.
        @Test func anExpiredAuthorityIsRenewed() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let ca = directory.path + "/ca"
            let certs = ["certs", "-dir", directory.path]
            for kind in ["pem", "key"] {
                TextFile.write(TextFile.read(Certificates.path("expired-authority.\(kind)")), to: "\(ca).\(kind)")
            }
            let rejected = try Finished(Program.vikdb, certs + ["a"])
            #expect(rejected.exit == .code(1) && rejected.output.isEmpty)
            #expect(rejected.errors.contains("it expired on 2021-01-01 00:00 UTC"), "\(rejected.errors)")
            #expect(rejected.errors.contains("-renew-authority"))
            #expect(access(directory.path + "/a.pem", F_OK) != 0)

            let renewed = try Self.vikdb(certs + ["-renew-authority", "-days", "3650", "a"])
            #expect(renewed.output.contains("the old one expired on 2021-01-01"), "\(renewed.output)")
            #expect(renewed.errors.contains("reject certificates valid for more than 825 days"), "\(renewed.errors)")
            #expect(TextFile.read(ca + ".key") == TextFile.read(Certificates.path("expired-authority.key")))
            #expect(TextFile.read(ca + ".pem") != TextFile.read(Certificates.path("expired-authority.pem")))
            #expect(try Self.vikdb(certs + ["b"]).errors.isEmpty)
            #expect(try Finished(Program.vikdb, certs).exit == .code(64))
        }

        /// Nodes and commands can trust only an intermediate CA, or a renewed CA alongside its old certificate.
        @Test func intermediateAndRenewedAuthoritiesCanBeTrusted() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let path = { (name: String) in directory.path + "/" + name }
            TextFile.write(TextFile.read(Certificates.path("node.key")), to: path("key"))
            let both = ["former-authority.pem", "authority.pem"].map { TextFile.read(Certificates.path($0)) }
            TextFile.write(both.joined(), to: path("renewed"))
            let intermediate = Certificates.path("intermediate.pem")
            let cluster = ClusterProcess(flags: [
                "-peer-cert-file", Certificates.path("by-intermediate.pem"), "-peer-key-file", path("key"),
                "-peer-ca-file", intermediate,
                "-tls-cert-file", Certificates.path("by-intermediate.pem"), "-tls-key-file", path("key"),
                "-tls-client-ca-file", path("renewed"),
            ])
            defer { extendLifetime(cluster) }
            for node in cluster.nodes { try node.start() }
            let endpoints = cluster.nodes.map { "https://127.0.0.1:\($0.apiPort)" }.joined(separator: ",")
            TextFile.write(TextFile.read(Certificates.path("client.key")), to: path("client.key"))
            let own = ["-tls-cert-file", Certificates.path("client.pem"), "-tls-key-file", path("client.key")]
            let put = try Finished(
                Program.vikdb,
                ["put", "-endpoints", endpoints, "-timeout", "60", "-tls-ca-file", intermediate] + own + ["a", "x"],
                within: 2 * hangTimeout)
            #expect(put.exit == .code(0), "\(put.errors)\n\(cluster.nodes[0].log)")

            let wrong = try Finished(
                Program.vikdb, ["get", "-endpoints", endpoints, "-tls-ca-file", path("key"), "a"])
            #expect(wrong.exit == .code(64) && wrong.errors.contains("no certificate in PEM, only private key"))
        }

        /// Uses `vikdb certs` as its help describes, for peers and clients.
        @Test func generatedCertificatesSecureAClusterAndReportTheirExpiry() throws {
            let directory = TemporaryDirectory()
            defer { extendLifetime(directory) }
            let certs = directory.path + "/certs"
            let run = try Self.vikdb(["certs", "-days", "20", "-dir", certs, "127.0.0.1,localhost", "alice"])
            #expect(run.output.contains("127.0.0.1.pem and .key for 127.0.0.1, localhost"))
            let again = try Finished(Program.vikdb, ["certs", "-dir", certs, "alice"])
            #expect(again.exit == .code(1) && again.errors.contains("it already exists"))
            let wrong = try Finished(Program.vikdb, ["certs", "-dir", certs, "https://a"])
            #expect(wrong.exit == .code(64))

            let pair = { (kind: String) in
                ["-\(kind)-cert-file", certs + "/127.0.0.1.pem", "-\(kind)-key-file", certs + "/127.0.0.1.key"]
            }
            let cluster = ClusterProcess(
                flags: pair("peer") + ["-peer-ca-file", certs + "/ca.pem", "-require-secure-peers"])
            defer { extendLifetime(cluster) }
            try cluster.start()
            try cluster.putAtLeader("/kv/YQ", body: #"{"value":"eA=="}"#)
            let leader = try cluster.waitForLeader()
            let status = try leader.client().request("GET", "/cluster/status").text
            #expect(status.contains(#""peer_security":"certificate""#), "\(status)")
            let metrics = try leader.client().request("GET", "/metrics").text
            #expect(metrics.contains(/vikdb_certificate_expiry_timestamp_seconds{use="peer"} \d{10}\n/))
            #expect(metrics.contains(/vikdb_authority_expiry_timestamp_seconds{use="peer"} \d{10}\n/))
            leader.signal(SIGHUP)
            _ = try poll(for: "an answer to the signal") {
                leader.log.contains("no secret or certificate file has changed") ? true : nil
            }
            let warnings = leader.log.matches(of: /a certificate expires soon .*days_left=(19|20)/)
            #expect(warnings.count == 1, "\(leader.log)")
        }

        @Test(arguments: [
            (["-require-secure-peers"], "vikdb secret prints a secret"),
            (["-peer-cert-file", "x"], "must be given together"),
            (["-peer-cert-file", "x", "-peer-key-file", "y"], "alone does not authenticate peers"),
            (["-accept-plain-peers", "any"], "without them no peer encrypts"),
            (["-accept-plain-peers", "proved"], "remove the flag if every node has the secret"),
        ])
        func incompletePeerSecurityFlagsAreUsageErrors(flags: [String], sentence: String) throws {
            let run = try Finished(
                Program.vikdb, ["-node-id", "a", "-cluster", "localhost:\(Ports.take())"] + flags)
            #expect(run.exit == .code(64) && run.errors.contains(sentence), "\(run.errors)")
        }
    }
}
