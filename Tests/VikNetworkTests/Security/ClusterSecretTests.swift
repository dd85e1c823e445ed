import NIOCore
import Testing
import VikNetwork
import VikTestSupport
import VikWire

@Suite struct ClusterSecretTests {
    private static let dialler = CertificateFingerprint(of: Array("the dialler's certificate".utf8))
    private static let acceptor = CertificateFingerprint(of: Array("the acceptor's certificate".utf8))

    private static func secret(_ text: String) -> ClusterSecret {
        ClusterSecret(key: Array(text.utf8))
    }

    /// The example in `proto-spec.md`, computed by the code that nodes run.
    @Test func proofsMatchTheSpecificationsExample() throws {
        let secret = Self.secret("a secret of at least sixteen bytes")
        for (name, prover) in [
            ("authentication-proof", ClusterSecret.Prover.dialler), ("authentication-proof-acceptor", .acceptor),
        ] {
            var bytes = SpecExamples[name]
            let frame = try #require(try FrameDecoder(mode: .authenticationProof).next(from: &bytes))
            let proof = try AuthenticationProof(from: frame).proof
            #expect(secret.proof(of: prover, dialler: Self.dialler, acceptor: Self.acceptor) == proof)
            #expect(secret.accepts(proof, of: prover, dialler: Self.dialler, acceptor: Self.acceptor))
        }
    }

    @Test func proofIsBoundToItsSideBothCertificatesAndTheSecret() {
        let secret = Self.secret("a secret of at least sixteen bytes")
        let proof = secret.proof(of: .dialler, dialler: Self.dialler, acceptor: Self.acceptor)
        #expect(!secret.accepts(proof, of: .acceptor, dialler: Self.dialler, acceptor: Self.acceptor))
        #expect(!secret.accepts(proof, of: .dialler, dialler: Self.acceptor, acceptor: Self.dialler))
        #expect(!secret.accepts(proof, of: .dialler, dialler: Self.dialler, acceptor: Self.dialler))
        #expect(!secret.accepts([], of: .dialler, dialler: Self.dialler, acceptor: Self.acceptor))
        for place in 0..<32 {
            var changed = proof
            changed[place] ^= 0x10
            #expect(!secret.accepts(changed, of: .dialler, dialler: Self.dialler, acceptor: Self.acceptor))
        }
        let other = Self.secret("a secret of at least sixteen bytez")
        #expect(!other.accepts(proof, of: .dialler, dialler: Self.dialler, acceptor: Self.acceptor))
    }
}
