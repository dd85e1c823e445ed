import Testing
import VikTestSupport

extension ProcessTests {
    /// The manual's long polls behind a proxy.
    @Suite(.needs(.curl, .python3)) struct LongPollRecipeTests {
        /// Gives these responses in turn, none with an ETag. At the next request, it prints the time since the first.
        private static let faultyProxy = #"""
            import socket, sys, time
            state = (200, "application/json", '{"app/mode":"live"}\n', 0)
            cut_short = (200, "application/json", '{"app/', 9)
            responses = [state, state, (502, "text/html", "<p>Down", 0), (200, "text/html", "<p>Log in", 0), cut_short]
            server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
            start = None
            for status, kind, body, missing in responses:
                with server.accept()[0] as client:
                    client.recv(65536)
                    start = start or time.monotonic()
                    head = f"Content-Type: {kind}\r\nContent-Length: {len(body) + missing}\r\nConnection: close"
                    client.sendall(f"HTTP/1.1 {status} -\r\n{head}\r\n\r\n{body}".encode())
            server.accept()
            print(time.monotonic() - start, end="")
            """#

        private let shell = CommandShell()
        private let port = Ports.take()

        /// Runs a loop until the proxy has given all its responses.
        private func runBehindFaultyProxy(_ command: String) throws -> (output: String, seconds: Double) {
            TextFile.write(Self.faultyProxy, to: shell.path("proxy.py"))
            let run = try shell.run("timeout 100 \(command) >printed & python3 proxy.py \(port); kill $!; wait")
            return (TextFile.read(shell.path("printed")), try #require(Double(run.output), "\(run.errors)"))
        }

        private func writeRecipeFunctions(followedBy script: String) {
            let functions = Example.curlRecipes.functions
            TextFile.write("node=127.0.0.1:\(port)\n" + functions + script, to: shell.path("recipe.sh"))
        }

        @Test func nginxWaitsLongerThanTheLongestPoll() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            let rejection = try node.process.client().request("GET", "/raw/app/?wait=0").text
            let longestWait = try #require(rejection.firstMatch(of: /seconds from 1 to (\d+)/).flatMap { Int($0.1) })
            let directive = NginxProxy.documentedRules.firstMatch(of: /proxy_read_timeout (\d+)s;/)
            let timeout = try #require(directive.flatMap { Int($0.1) })
            // The read before the wait may take as long as the default -request-wait.
            #expect(timeout > longestWait + 5)
        }

        @Test func curlLoopPausesAndSavesOnlyWholeStates() throws {
            let script = Example("follow-folder.sh").text.replacing("localhost:8080", with: "127.0.0.1:\(port)")
            TextFile.write(script, to: shell.path("follow.sh"))
            let run = try runBehindFaultyProxy("sh follow.sh")
            #expect(run.seconds > 4.5)
            #expect(run.output == "{\"app/mode\":\"live\"}\n")
            #expect(TextFile.read(shell.path("state.json")) == "{\"app/mode\":\"live\"}\n")
        }

        @Test(arguments: ["await_change k", "await_item"]) func failedWaitPauses(call: String) throws {
            writeRecipeFunctions(followedBy: "while :; do \(call); done")
            #expect(try runBehindFaultyProxy("sh recipe.sh").seconds > 4.5)
        }

        @Test func compareAndSwapWithoutATagChangesNothing() throws {
            let node = try SingleNode()
            defer { extendLifetime(node) }
            writeRecipeFunctions(
                followedBy: """
                    node=127.0.0.1:\(node.process.apiPort)
                    write_key k old 'If-None-Match: *' >/dev/null
                    curl() { command curl "$@" && sed -i '/^ETag/d' head; }
                    read_key k >/dev/null
                    write_key k new "If-Match: $(cat etag)" >/dev/null
                    read_key k
                    """)
            #expect(try shell.run("sh recipe.sh").output == "old")
        }
    }
}
