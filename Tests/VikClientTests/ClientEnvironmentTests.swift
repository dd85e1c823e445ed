import Testing
import VikClient

@Suite struct ClientEnvironmentTests {
    @Test func emptyCredentialsAreUnsetAndEndpointsMayHaveSpaces() throws {
        let db = try VikClient(environment: ["VIKDB_ENDPOINTS": "a:1, http://b:2/", "VIKDB_TOKEN_FILE": ""])
        #expect(db.endpoints.map(\.address) == ["a:1", "b:2"])
    }

    @Test func keyInPlaceOfItsPathIsNotRepeated() throws {
        let error = try #require(throws: VikError.self) {
            try VikClient.TLS(certificateFile: "/dev/null", keyFile: "hunter2")
        }
        #expect(error.message.contains("key file") && !error.message.contains("hunter2"))
    }

    @Test func missingSchemeMeansHTTPSIfTLSIsConfigured() throws {
        let tls = VikClient.TLS(trust: APITrust { _ in [] })
        let db = try VikClient(environment: ["VIKDB_ENDPOINTS": "a:1"], configuration: .init(tls: tls))
        #expect(db.endpoints.map(\.description) == ["https://a:1"])
    }

    @Test(arguments: [
        ("VIKDB_ENDPOINTS", "ftp://a", "invalid endpoint"), ("VIKDB_TOKEN_FILE", "app.hunter2", "VIKDB_TOKEN_FILE"),
        ("VIKDB_ENDPOINTS", "", "is empty"), ("VIKDB_ENDPOINTS", "app.hunter2", "invalid endpoint"),
        ("VIKDB_TOKEN", "app hunter2", "token"), ("VIKDB_TLS_CERT_FILE", "a.pem", "VIKDB_TLS_KEY_FILE"),
    ])
    func invalidVariableIsAnErrorThatShowsNoSecret(name: String, value: String, cause: String) throws {
        let error = try #require(throws: VikError.self) { try VikClient(environment: [name: value]) }
        #expect(error.message.contains(cause) && !error.message.contains("hunter2"))
    }
}
