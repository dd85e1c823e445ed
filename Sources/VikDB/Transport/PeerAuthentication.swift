import NIOCore
import VikNetwork
import VikWire

/// One side of the exchange that proves, on an encrypted connection and before anything else, that both sides know the
/// cluster's secret (`proto-spec.md`, Authentication).
///
/// The dialler proves first, so merely connecting gives an attacker nothing to test guesses of the secret against.
struct PeerAuthentication {
    enum Side {
        case dialler
        case acceptor
    }

    /// The result of checking the other side's proof.
    enum Verdict {
        /// The other side knows this secret. Send the reply, if there is one; the handshake follows.
        case known(ClusterSecret, answer: ByteBuffer?)
        case rejected(CloseReason)
    }

    private let side: Side
    private let secrets: [ClusterSecret]
    private let dialler: CertificateFingerprint
    private let acceptor: CertificateFingerprint

    /// - Parameter peer: the fingerprint of the other side's certificate.
    init(as side: Side, _ credentials: PeerCredentials, peer: CertificateFingerprint) {
        self.side = side
        secrets = credentials.secrets
        (dialler, acceptor) = side == .dialler ? (credentials.fingerprint, peer) : (peer, credentials.fingerprint)
    }

    /// The dialler's proof; nil for an acceptor.
    var opening: ByteBuffer? {
        side == .dialler ? proof(of: .dialler, by: secrets[0]) : nil
    }

    /// - Parameter frame: an AuthenticationProof.
    func judge(_ frame: Frame) throws(WireError) -> Verdict {
        let proof = try AuthenticationProof(from: frame).proof
        switch side {
        case .dialler:
            let isKnown = secrets[0].accepts(proof, of: .acceptor, dialler: dialler, acceptor: acceptor)
            return isKnown ? .known(secrets[0], answer: nil) : .rejected(.otherSecret)
        case .acceptor:
            let secret = secrets.first { $0.accepts(proof, of: .dialler, dialler: dialler, acceptor: acceptor) }
            guard let secret else { return .rejected(.otherSecret) }
            return .known(secret, answer: self.proof(of: .acceptor, by: secret))
        }
    }

    private func proof(of prover: ClusterSecret.Prover, by secret: ClusterSecret) -> ByteBuffer {
        var bytes = ByteBuffer()
        let proof = secret.proof(of: prover, dialler: dialler, acceptor: acceptor)
        FrameEncoder.write(AuthenticationProof(proof: proof), into: &bytes)
        return bytes
    }
}
