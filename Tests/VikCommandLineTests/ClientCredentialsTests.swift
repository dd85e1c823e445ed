import Foundation
import Testing
import VikCommandLine
import VikNetwork
import VikNetworkTestSupport
import VikTestSupport

/// Which nodes a command trusts.
@Suite(.ownThreads) struct ClientCredentialsTests {
    @Test(arguments: TLSHandshake.trustedChains)
    func commandAndNodeAcceptEachOthersTrustedChain(chain: [String], authorities: [String]) async throws {
        let server = try APICredentials(
            certificate: Certificates.joined(chain), key: Certificates.bytes("node.key"),
            clientAuthority: Certificates.joined(authorities))
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        for (name, files) in [("ca", authorities), ("own", chain)] {
            try Data(Certificates.joined(files)).write(to: URL(filePath: "\(directory.path)/\(name)"))
        }
        let client = try APIClientCredentials(
            authorityFile: directory.path + "/ca", client: (directory.path + "/own", Certificates.path("node.key")))
        #expect(
            try await TLSHandshake.errors(server: { server.accepting() }, client: { try client.dialling(name: nil) })
                == [])
    }

    /// Found by its subject hash, the file name that `openssl rehash` gives it.
    @Test func authorityIsFoundInAHashedDirectory() async throws {
        let directory = TemporaryDirectory()
        defer { extendLifetime(directory) }
        try Data(Certificates.bytes("authority.pem")).write(to: URL(filePath: "\(directory.path)/d3008787.0"))
        let server = try APICredentials.test()
        let client = try APIClientCredentials(authorityFile: directory.path)
        #expect(
            try await TLSHandshake.errors(server: { server.accepting() }, client: { try client.dialling(name: nil) })
                == [])
    }

    /// The dialled address must be in the certificate, regardless of who signed it.
    @Test func clientsVerifyTheServersHostName() async throws {
        let server = try APICredentials.test("client.pem", key: "client.key")
        let client = try APIClientCredentials(authorityFile: Certificates.path("authority.pem"))
        let errors = try await TLSHandshake.errors(
            server: { server.accepting() }, client: { try client.dialling(name: nil) })
        #expect(errors.contains { $0.contains(", not for 127.0.0.1: ") }, "\(errors)")
    }
}
