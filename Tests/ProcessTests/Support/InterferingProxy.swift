import VikTestSupport

/// A proxy in front of a node's API that acts at an exact point: when a request that contains some text arrives.
final class InterferingProxy {
    enum Action: String {
        /// Passes the request on.
        case forward
        /// Passes it on, and closes the connection instead of returning the response.
        case loseResponse
        /// Never passes it on, nor any later request with that text.
        case hang
    }

    private static let program: String = """
        import asyncio, itertools, subprocess, sys
        port, target, text, skipped, action, command = sys.argv[1:]
        matches = itertools.count()

        async def copy(reader, writer):
            while data := await reader.read(65536):
                writer.write(data)
            writer.close()

        async def serve(reader, client):
            responses, node = await asyncio.open_connection("127.0.0.1", target)
            returning = asyncio.create_task(copy(responses, client))
            while data := await reader.read(65536):
                number = next(matches) - int(skipped) if text.encode() in data else -1
                if number == 0:
                    subprocess.run(command, shell=True, check=True)
                    print("interfered", flush=True)
                if number >= 0 and action == "hang":
                    continue
                node.write(data)
                if number == 0 and action == "loseResponse":
                    returning.cancel()
                    await asyncio.wait([returning])
                    await responses.read(1)
                    break
            node.close()
            client.close()

        async def main():
            server = await asyncio.start_server(serve, "127.0.0.1", port)
            print("listening", flush=True)
            await server.serve_forever()

        asyncio.run(main())
        """

    let endpoint: String
    private let directory = TemporaryDirectory()
    private let process: ChildProcess

    /// - Parameters:
    ///   - skipped: how many such requests pass before it acts.
    ///   - command: runs before that request is passed on. Its `vikdb` bypasses the proxy.
    init(
        before node: SingleNode, at text: String, after skipped: Int = 0, run command: String = "true",
        then action: Action = .forward
    ) throws {
        let port = Ports.take()
        let target = node.process.apiPort
        endpoint = "127.0.0.1:\(port)"
        let script = "vikdb() { \(Program.vikdb.shellQuoted) \"$@\" -endpoints 127.0.0.1:\(target); }; " + command
        process = try ChildProcess(
            "/usr/bin/env",
            ["python3", "-c", Self.program, "\(port)", "\(target)", text, "\(skipped)", action.rawValue, script],
            logs: directory.path + "/proxy")
        try poll(for: "the proxy; \(process.errors)") { process.output.contains("listening") ? () : nil }
    }

    var hasInterfered: Bool { process.output.contains("interfered") }
}
