import Foundation
import Glibc
import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb backup -follow`, and restores from its archives.
    @Suite(.needs(.curl, .python3)) struct ContinuousBackupTests {
        private static let follow = "exec vikdb backup -follow -interval 1s "

        private static func metric(_ name: String, of node: NodeProcess) -> Int? {
            let text = (try? node.client().request("GET", "/metrics"))?.text ?? ""
            return text.split(separator: "\n").first { $0.hasPrefix(name + " ") }.flatMap {
                Int($0.dropFirst(name.count + 1))
            }
        }

        private static func put(_ key: String, _ value: String, at node: NodeProcess) throws -> Int {
            let answer = try node.client().request("PUT", "/raw/\(key)", body: value)
            return Int(try #require(answer.json().version, "\(answer.text)"))
        }

        private static func waitUntilArchived(_ version: Int, at node: NodeProcess) throws {
            try poll(for: "version \(version) in the archive") {
                metric("vikdb_archive_index", of: node) ?? 0 >= version ? () : nil
            }
        }

        /// A signal takes effect only once the thread that receives it runs. Until then, the other threads serve.
        private static func freeze(_ node: NodeProcess) throws {
            let process = try #require(node.processID)
            node.signal(SIGSTOP)
            try poll(for: "a frozen node") { TextFile.read("/proc/\(process)/stat").contains(") T ") ? () : nil }
        }

        private static func export(_ arguments: String, _ shell: CommandShell) throws -> [String: String] {
            let run = try shell.run("vikdb export " + arguments)
            try #require(run.exit == .code(0), "\(run.errors)")
            return try run.output.split(separator: "\n").reduce(into: [:]) { pairs, line in
                let pair = try JSONDecoder().decode([String: Data].self, from: Data(line.utf8))
                pairs[String(decoding: pair["key"]!, as: UTF8.self)] = String(decoding: pair["value"]!, as: UTF8.self)
            }
        }

        @Test func everyReportedWriteSurvivesTheLossOfAllDisks() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let shell = CommandShell(endpoints: cluster.nodes.map { "127.0.0.1:\($0.apiPort)" })
            let versions = Shared<[String: Int]>([:])
            let isWriting = Shared(true)
            let writers = Workers(3) { [ports = cluster.nodes.map(\.apiPort)] writer in
                for number in 0... {
                    guard isWriting.value else { return }
                    let key = "\(writer)-\(number)"
                    let answer = try? HTTPClient(port: ports[writer], timeout: 2).request(
                        "PUT", "/raw/\(key)", body: key)
                    if let version = try? answer?.json().version { versions.change { $0[key] = Int(version) } }
                    usleep(10_000)
                }
            }
            defer { isWriting.change { $0 = false } }
            var reported = 0
            for round in 0..<3 {
                let archiver = try shell.start("archiver\(round)", Self.follow + "-full-every 2s archive")
                defer { archiver.kill() }
                let leader = try cluster.waitForLeader()
                leader.kill()
                try leader.start()
                try leader.waitUntilServing()
                try Self.waitUntilArchived(versions.value.values.max() ?? 1, at: leader)
                reported = try #require(Self.metric("vikdb_archive_index", of: leader))
            }
            isWriting.change { $0 = false }
            try writers.wait()
            for node in cluster.nodes {
                node.kill()
                node.wipe()
            }

            let verified = try shell.run("vikdb backup -verify archive")
            // The last archiver may have been killed between a backup and the entries that lead to it.
            #expect([.code(0), .code(3)].contains(verified.exit), "\(verified.output)\(verified.errors)")
            let members = cluster.replicationAddresses
            let directory = cluster.nodes[0].directory.dropLast() + "%"
            let restored = try shell.run(
                "vikdb restore archive -cluster \(members) -wal-path \(directory)/wal -sstable-dir \(directory)/sstables"
            )
            try #require(restored.exit == .code(0), "\(restored.errors)")
            try cluster.start()
            let keys = Set(try shell.run("vikdb scan -keys-only").output.split(separator: "\n").map(String.init))
            let expected = versions.value.filter { $0.value <= reported }.keys
            #expect(keys.isSuperset(of: expected) && expected.count > 10)

            // The restored cluster gets a folder of its own.
            let former = try FileManager.default.contentsOfDirectory(atPath: shell.path("archive"))[0]
            let version = try poll(for: "a write to the restored cluster") { () throws -> Int? in
                let answer = try cluster.waitForLeader().client().request("PUT", "/raw/new", body: "1")
                return try answer.json().version.map { Int($0) }
            }
            #expect(version > versions.value.values.max()!)
            #expect(Self.metric("vikdb_archive_index", of: try cluster.waitForLeader()) == nil)
            let archiver = try shell.start("archiver", Self.follow + "archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(version, at: cluster.nodes[0])
            let unclear = try shell.run("vikdb export archive")
            #expect(unclear.exit == .code(2) && unclear.errors.contains("-from") && unclear.errors.contains(former))
            #expect(Set(try Self.export("archive -from \(former.prefix(8))", shell).keys) == keys)
        }

        @Test(.needs(.rclone), arguments: ["archive", "rclone::local:'an archive; $(touch x)'"])
        func aRestoreStopsAtAVersionOrTime(archive: String) throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + archive)
            defer { archiver.kill() }
            try Self.waitUntilArchived(1, at: node)
            let first = try Self.put("k", "1", at: node)
            try Self.waitUntilArchived(try Self.put("k", "2", at: node), at: node)
            sleep(1)
            let time = Date.now.ISO8601Format()
            let last = try Self.put("k", "3", at: node)
            archiver.signal(SIGTERM)
            #expect(try archiver.wait() == .code(0), "\(archiver.errors)")
            #expect(!archiver.errors.contains("warning"))

            #expect(try Self.export("\(archive) -at \(first)", shell) == ["k": "1"])
            #expect(try Self.export("\(archive) -at \(time)", shell) == ["k": "2"])
            #expect(try Self.export(archive, shell) == ["k": "3"])
            #expect(try shell.run("vikdb backup -list -output json \(archive)").output.contains(#""last":\#(last),"#))
            let beyond = try shell.run("vikdb restore \(archive) -at \(last + 100) -data-dir new")
            #expect(beyond.exit == .code(1) && beyond.errors.contains("-at \(last),"), "\(beyond.errors)")
            let verified = try shell.run("mkdir tmp; TMPDIR=tmp vikdb backup -verify \(archive) && rmdir tmp")
            #expect(verified.exit == .code(0), "\(verified.errors)")
            #expect(verified.output.contains("no restorable period has a second one"), "\(verified.output)")
            #expect(!FileManager.default.fileExists(atPath: shell.path("x")))
            #expect(!FileManager.default.fileExists(atPath: shell.path("new")))
        }

        @Test func aRestartedNodeStillNoticesAStoppedArchiver() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "archive")
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            archiver.kill()
            sleep(1)
            _ = try Self.put("k", "2", at: node)
            _ = try node.client().request("POST", "/maintenance/merge")
            sleep(3)
            node.kill()
            try node.start()
            let lag = try poll(for: "a lag") {
                Self.metric("vikdb_archive_lag_seconds", of: node).flatMap { $0 > 0 ? $0 : nil }
            }
            #expect(lag >= 3, "it counts from the write, not from the restart")
            try node.waitUntilReady()
            #expect(try shell.run("vikdb status").output.contains("the oldest write that it lacks is"))
        }

        @Test(.needs(.rclone)) func failedUploadIsLoggedAndNeverReportedAsArchived() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let script = """
                #!/bin/sh
                case $1-$(cat mode) in
                    copyto-fail) echo '2026/01/01 00:00:00 Failed to copy: quota exceeded' >&2; exit 1 ;;
                    moveto-pretend) exit 0 ;;
                    copyto-truncate) for last; do :; done; : | PATH=${PATH#*:} rclone rcat "$last"; exit ;;
                esac
                PATH=${PATH#*:} exec rclone "$@"
                """
            try shell.run("mkdir bin")
            TextFile.write(script, to: shell.path("bin/rclone"))
            chmod(shell.path("bin/rclone"), 0o700)
            for (mode, message) in [
                ("fail", "quota exceeded"), ("pretend", "files have disappeared"), ("truncate", "is damaged"),
            ] {
                TextFile.write(mode, to: shell.path("mode"))
                let archiver = try shell.start(
                    mode, "PATH=$PWD/bin:$PATH; " + Self.follow + "rclone::local:archive-\(mode)")
                defer { archiver.kill() }
                try poll(for: "the warning \(message)") { archiver.errors.contains(message) ? () : nil }
                archiver.signal(SIGTERM)
                #expect(try archiver.wait() == .code(1), "\(archiver.errors)")
                #expect(Self.metric("vikdb_archive_index", of: node) == nil)
            }
        }

        @Test func statusShowsAVanishedDirectoryUntilItReturns() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            #expect(try shell.run("vikdb status").output.contains("its newest full backup is"))
            try shell.run("mv archive elsewhere")
            let version = try Self.put("k", "2", at: node)
            try poll(within: 90, for: "the loss") { Self.metric("vikdb_archive_index", of: node) == 0 ? () : nil }
            #expect(try shell.run("vikdb status").output.contains("archive has lost files"))
            #expect(try shell.run("mv -T elsewhere archive").exit == .code(0))
            try Self.waitUntilArchived(version, at: node)
            #expect(try shell.run("vikdb backup -verify archive").exit == .code(0))
        }

        @Test func stopDuringAFullBackupLeavesNoPartialFile() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let shell = CommandShell(single)
            try shell.run("for k in a b c; do head -c 900000 /dev/urandom | curl -sT - $VIKDB_ENDPOINTS/raw/$k; done")
            let archiver = try shell.start("archiver", Self.follow + "-rate 64KiB archive")
            defer { archiver.kill() }
            try poll(for: "a partial file") {
                try shell.run("ls archive/*/*.partial").exit == .code(0) ? () : nil
            }
            archiver.signal(SIGTERM)
            // At this rate, finishing the backup would take over 40 seconds.
            _ = try archiver.wait(within: 30)
            #expect(try shell.run("find archive -name '*.partial'").output == "")
        }

        @Test(.tags(.realTime)) func duplicateSignalDoesNotCutAStopShort() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "-timeout 60s archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            _ = try Self.put("k", "2", at: node)
            // The archiver cannot finish while its node is frozen, so both signals find it running.
            try Self.freeze(node)
            for _ in 0..<2 {
                archiver.signal(SIGTERM)
                usleep(50_000)
            }
            node.signal(SIGCONT)
            #expect(try archiver.wait() == .code(0), "\(archiver.errors)")
            #expect(try Self.export("archive", shell) == ["k": "2"])
        }

        @Test func laterSignalEndsAStopThatIsStuck() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "-timeout 60s archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            try Self.freeze(node)
            defer { node.signal(SIGCONT) }
            // After a single signal, it would wait for 20 seconds.
            let exit = try poll(within: 15, everyMilliseconds: 500, for: "the archiver's end") {
                archiver.signal(SIGTERM)
                return archiver.ended
            }
            #expect(exit == .code(1))
            #expect(archiver.errors.contains("may lack the newest writes"), "\(archiver.errors)")
        }

        @Test func anotherServersNotFoundIsNotBlamedOnAnOldVersion() throws {
            let port = Ports.take()
            let shell = CommandShell(endpoints: ["127.0.0.1:\(port)"])
            defer { extendLifetime(shell) }
            let server = try shell.start("server", "exec python3 -m http.server --bind 127.0.0.1 \(port)")
            defer { server.kill() }
            // The archiver does not repeat its warning for a while, so its first request must find the server.
            try poll(for: "the server") { try shell.run("curl -s $VIKDB_ENDPOINTS").exit == .code(0) ? () : nil }
            let archiver = try shell.start("archiver", Self.follow + "archive")
            defer { archiver.kill() }
            try poll(for: "a warning") { archiver.errors.contains("will retry") ? () : nil }
            #expect(archiver.errors.contains("not a VikDB response (404)"), "\(archiver.errors)")
        }

        @Test(.needs(.rclone)) func fileThatCannotBeDecryptedIsCalledDamaged() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let password = try shell.run("rclone obscure secret").output.dropLast()
            let remote = "rclone::crypt,remote=archive,filename_encryption=off,password=\(password):"
            let archiver = try shell.start("archiver", Self.follow + remote)
            defer { archiver.kill() }
            try Self.waitUntilArchived(1, at: node)
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            archiver.signal(SIGTERM)
            _ = try archiver.wait()
            try shell.run("for f in archive/*/*/*.entries*; do echo 12345678 | dd of=$f conv=notrunc; done")
            let run = try shell.run("vikdb export \(remote)")
            #expect(run.errors.contains("is damaged") && run.errors.contains("the last state before"), "\(run.errors)")
        }

        @Test func savedTimeToLiveOfAnExportIsThatOfItsPoint() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(1, at: node)
            let run = try shell.run(
                """
                sleep 1; began=$(date +%s); vikdb put k v -ttl 60 >/dev/null; sleep 1; date +@%s >time
                echo $(($(date +%s) - began)); sleep 6
                """)
            // The key's age at that time includes however long the disk took to write it.
            let age: Int = try #require(Int(run.output.dropLast()), "\(run.errors)")
            try Self.waitUntilArchived(try Self.put("later", "1", at: node), at: node)
            let line = try shell.run("vikdb export archive -at $(cat time) -saved-ttls").output
            let seconds = try #require(line.firstMatch(of: /"expires_in":([0-9]+)/).flatMap { Int($0.1) }, "\(line)")
            #expect(seconds >= 58 - age)
        }

        @Test(.needs(.rclone)) func exportSurvivesDownloadsThatFailOrBreakOff() throws {
            let single = try SingleNode()
            defer { extendLifetime(single) }
            let node = single.process
            let shell = CommandShell(single)
            let archiver = try shell.start("archiver", Self.follow + "archive")
            defer { archiver.kill() }
            try Self.waitUntilArchived(try Self.put("k", "1", at: node), at: node)
            let script = """
                #!/bin/sh
                echo >>calls-$1
                case $1-$(wc -l <calls-$1) in
                    lsf-1|cat-1|cat-2) echo 'status 503' >&2; exit 1 ;;
                    cat-4) exit 0 ;;
                    cat-3) PATH=${PATH#*:} rclone "$@" | head -c 60; exit 1 ;;
                esac
                PATH=${PATH#*:} exec rclone "$@"
                """
            try shell.run("mkdir bin")
            TextFile.write(script, to: shell.path("bin/rclone"))
            chmod(shell.path("bin/rclone"), 0o700)
            let run = try shell.run("PATH=$PWD/bin:$PATH; vikdb export rclone::local:archive | wc -l")
            #expect(run.output == "1\n" && !run.errors.contains("without it"), "\(run.errors)")
        }

        @Test(
            .needs(.rclone),
            arguments: [
                ("PATH=/nowhere \"$(command -v vikdb)\" backup -follow rclone:s3:bucket", 2, "rclone is not installed"),
                ("RCLONE_CONFIG=none vikdb backup -follow rclone:unknown:bucket", 2, "config file"),
                ("vikdb backup -follow s3://bucket", 2, "rclone:REMOTE:PATH"),
                ("vikdb backup -list rclone:bucket", 2, "rclone:REMOTE:PATH"),
                ("vikdb backup -list .", 2, "no backups"),
                ("touch file; vikdb restore file -at 5", 2, "are for archives"),
                ("vikdb backup file -keep 1d", 64, "are for -follow"),
                ("vikdb backup -follow archive -keep 14", 64, "a unit"),
                ("vikdb backup -follow -verify archive", 64, "only one of"),
            ])
        func misuseGetsAMessageThatNamesTheCause(command: String, status: Int32, message: String) throws {
            let run = try CommandShell(endpoints: ["127.0.0.1:\(Ports.take())"]).run(command)
            #expect(run.exit == .code(status) && run.errors.contains(message), "\(run.errors)")
        }

        @Test func longWaitForTheArchiveIsExplained() throws {
            let shell = CommandShell()
            let export = try shell.start(
                "export",
                #"""
                printf '#!/bin/sh\nexec sleep 600\n' >rclone; chmod +x rclone
                PATH=$PWD:$PATH exec vikdb export rclone::local:archive
                """#)
            try poll(for: "a notice") { export.errors.contains("waiting for the archive to list") ? () : nil }
            export.signal(SIGTERM)
            _ = try export.wait()
            extendLifetime(shell)
        }
    }
}
