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

/// The exchange by which earlier builds prove the cluster's secret on connections that they do not encrypt: challenge,
/// reply, proof (`proto-spec.md`, Before encryption). Only `-accept-plain-peers` allows it.
struct PlainAuthentication {
    /// What to do after a frame.
    enum Step {
        /// Send this; then only a frame that `next` allows may come.
        case send(ByteBuffer, next: FrameDecoder.Mode)
        /// The other side knows this secret. Send the reply, if there is one; the handshake follows.
        case known(ClusterSecret, answer: ByteBuffer?)
        case rejected(CloseReason)
    }

    private let side: PeerAuthentication.Side
    private let secrets: [ClusterSecret]
    /// This side's challenge.
    private let nonce: [UInt8]
    /// The other side's challenge, once received.
    private var challenge: [UInt8]?

    /// - Parameter secrets: at least one. The acceptor uses its first, since it cannot tell which the dialler has.
    init(as side: PeerAuthentication.Side, knowing secrets: [ClusterSecret]) {
        self.side = side
        self.secrets = secrets
        // Cryptographically secure on every platform.
        var generator = SystemRandomNumberGenerator()
        nonce = (0..<AuthenticationChallenge.nonceBytes).map { _ in generator.next() }
    }

    /// The only frame that may come first.
    var firstMode: FrameDecoder.Mode { side == .dialler ? .authenticationReply : .authenticationChallenge }

    /// The dialler's challenge; nil for an acceptor.
    var opening: ByteBuffer? {
        guard side == .dialler else { return nil }
        var bytes = ByteBuffer()
        FrameEncoder.write(AuthenticationChallenge(nonce: nonce), into: &bytes)
        return bytes
    }

    /// Handles a frame of the type that the decoder's mode allows.
    mutating func receive(_ frame: Frame) throws(WireError) -> Step {
        switch side {
        case .dialler: prove(to: try AuthenticationReply(from: frame))
        case .acceptor where challenge == nil: answer(try AuthenticationChallenge(from: frame))
        case .acceptor: judge(try AuthenticationProof(from: frame))
        }
    }

    private func prove(to reply: AuthenticationReply) -> Step {
        let known = secrets.first { $0.accepts(reply.proof, of: .acceptor, dialler: nonce, acceptor: reply.nonce) }
        guard let secret = known else { return .rejected(.otherSecret) }
        var bytes = ByteBuffer()
        let proof = secret.proof(of: .dialler, dialler: nonce, acceptor: reply.nonce)
        FrameEncoder.write(AuthenticationProof(proof: proof), into: &bytes)
        return .known(secret, answer: bytes)
    }

    private mutating func answer(_ challenge: AuthenticationChallenge) -> Step {
        self.challenge = challenge.nonce
        var bytes = ByteBuffer()
        let proof = secrets[0].proof(of: .acceptor, dialler: challenge.nonce, acceptor: nonce)
        FrameEncoder.write(AuthenticationReply(nonce: nonce, proof: proof), into: &bytes)
        return .send(bytes, next: .authenticationProof)
    }

    private func judge(_ proof: AuthenticationProof) -> Step {
        let isKnown = secrets[0].accepts(proof.proof, of: .dialler, dialler: challenge!, acceptor: nonce)
        return isKnown ? .known(secrets[0], answer: nil) : .rejected(.otherSecret)
    }
}
