import Testing
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport
import VikTransportTestSupport

@Suite struct JoinAtAPIPortTests {
    /// Giving the API port in `-join` produces an error that says so, with or without HTTPS.
    @Test func joiningAtAnAPIPortFailsWithAHint() async throws {
        for credentials in [nil, Rotating(try APICredentials.test())] {
            try await GatewayHarness.run(credentials: credentials) { gateway in
                let failure = await JoiningNode.failure(gateway.port)
                #expect(failure?.contains("an API's port is not the replication port") == true, "\(failure ?? "")")
            }
        }
    }
}
