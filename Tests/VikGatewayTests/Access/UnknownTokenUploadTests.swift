import Testing
import VikTestSupport

@Suite(.ownThreads) struct UnknownTokenUploadTests {
    @Test(.needsReleaseBuild, arguments: ["Content-Length: 1000000", "Transfer-Encoding: chunked"])
    func largeUploadWithAnUnknownTokenIsRejectedBeforeItsBody(framing: String) throws {
        try TokenNode.run { tokens in
            let deleted = try tokens.create("former", "admin")
            try tokens.send("DELETE", "/auth/tokens/former", as: tokens.admin)
            let client = tokens.node.client()
            client.send(
                "PUT /raw/a HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer \(deleted)\r\n\(framing)\r\n\r\n")
            #expect(client.response()?.status == 401)
        }
    }
}
