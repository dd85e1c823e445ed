import NIOCore
import NIOSSL
import Synchronization

/// The credentials that a node presents to its peers and requires of them: knowledge of the cluster's secret, a
/// CA-signed certificate, or both.
///
/// Without a CA, nobody vouches for certificates. Each node generates its own, and the proofs of the secret cover both
/// sides' certificates, which binds them to one connection (docs/decisions/0016-encrypted-peers.md).
package struct PeerCredentials: Sendable {
    /// This node proves the first secret when it dials, and accepts any of them on incoming connections. Empty if no
    /// secret is required.
    package let secrets: [ClusterSecret]
    /// The fingerprint of this node's certificate.
    package let fingerprint: CertificateFingerprint
    /// The validity periods of operator-supplied certificates, if any, starting with this node's own.
    package let validities: [CertificateValidity]
    private let context: NIOSSLContext
    /// This node's certificate, followed by any intermediates.
    private let chain: [ParsedCertificate]
    /// The CAs trusted to sign peer certificates; nil if no CA signature is required.
    private let authorities: TrustedAuthorities?

    /// - Parameter secrets: at least one.
    package init(_ secrets: [ClusterSecret]) {
        precondition(!secrets.isEmpty)
        let own = OwnCertificate()
        guard let certificate = ParsedCertificate(der: own.certificate),
            let key = try? NIOSSLPrivateKey(bytes: own.key, format: .der),
            let credentials = try? PeerCredentials([certificate], key: key, secrets: secrets)
        else { preconditionFailure("a certificate that was just made is good") }
        self = credentials
    }

    /// - Parameters:
    ///   - certificate: the node's certificate followed by any intermediates, in PEM.
    ///   - authorities: the CAs trusted to sign a peer's certificate, which must match the peer's host; nil accepts any
    ///     certificate.
    ///   - secrets: at least one if there are no CAs.
    package init(
        certificate: [UInt8], key: [UInt8], authorities: [UInt8]?, secrets: [ClusterSecret]
    ) throws(CredentialsError) {
        precondition(authorities != nil || !secrets.isEmpty)
        let own = try CertifiedKey.tried(certificate: certificate, key: key)
        var trusted: TrustedAuthorities?
        if let authorities { trusted = try CertificateFile.authorities(authorities) }
        try self.init(
            own.chain, key: own.key, authorities: trusted, secrets: secrets,
            validities: own.validities + (trusted?.validities(in: .authorities) ?? []))
    }

    private init(
        _ chain: [ParsedCertificate], key: NIOSSLPrivateKey, authorities: TrustedAuthorities? = nil,
        secrets: [ClusterSecret], validities: [CertificateValidity] = []
    ) throws(CredentialsError) {
        // Peers must always present a certificate. The handlers' callbacks decide whether it is acceptable.
        var tls = TLSConfiguration.makeServerConfigurationWithMTLS(
            certificateChain: try CertificateFile.forTLS(chain, orThrow: .damagedCertificate).map { .certificate($0) },
            privateKey: .privateKey(key), trustRoots: .certificates([]))
        tls.minimumTLSVersion = .tlsv13
        context = try CertifiedKey.context(tls)
        fingerprint = CertificateFingerprint(of: chain[0].der)
        self.chain = chain
        self.secrets = secrets
        self.authorities = authorities
        self.validities = validities
    }

    /// Why nodes that trust the same CAs would reject this node's certificate, if they would. Host names and dates are
    /// not checked.
    package var objectionOfPeers: CertificateObjection? {
        // The node presents it both as a client and as a server.
        authorities?.objection(to: chain, as: .server, checksDates: false)
            ?? authorities?.objection(to: chain, as: .client, checksDates: false)
    }

    /// Whether peers that reach this node at `host` accept its certificate.
    package func accepts(ownAt host: String) -> Bool { accepts(PeerCertificate(chain[0].der), ofHost: host) }

    /// Whether peers must present a CA-signed certificate.
    package var hasAuthorities: Bool { authorities != nil }

    /// Whether a connection opened with the `former` credentials may stay open under these.
    ///
    /// - Parameter secret: the secret that the peer has proved, if any so far.
    package func keepsConnection(of former: PeerCredentials, provedBy secret: ClusterSecret?) -> Bool {
        let relied = secret.map { [$0] } ?? former.secrets
        guard relied.allSatisfy({ secret in secrets.contains { $0.isSame(as: secret) } }) else { return false }
        guard let authorities else { return true }
        // It is no longer known which CA signed the peer's certificate.
        return former.authorities?.isCovered(by: authorities) ?? false
    }

    /// Whether this certificate is valid for a peer at `host`. TLS has already verified everything except its names.
    package func accepts(_ certificate: PeerCertificate, ofHost host: String) -> Bool {
        authorities == nil || certificate.names(host)
    }

    /// The first handlers of a connection that this node dials.
    package func dialling() throws -> [any ChannelHandler] {
        guard let authorities else {
            return SecureChannel.handlers(
                try NIOSSLClientHandler(
                    context: context, serverHostname: nil, customVerificationCallback: Self.accept))
        }
        return try SecureChannel.handlers(trusting: authorities, as: .server) { verify in
            try NIOSSLClientHandler(context: context, serverHostname: nil, customVerificationCallback: verify)
        }
    }

    /// The first handlers of a connection that this node accepts.
    package func accepting() -> [any ChannelHandler] {
        guard let authorities else {
            return SecureChannel.handlers(
                NIOSSLServerHandler(context: context, customVerificationCallback: Self.accept))
        }
        return SecureChannel.handlers(trusting: authorities, as: .client) { verify in
            NIOSSLServerHandler(context: context, customVerificationCallback: verify)
        }
    }

    /// Without a CA, the peer only needs to hold its certificate's private key, which TLS has checked.
    @Sendable private static func accept(
        _ chain: [NIOSSLCertificate], _ verified: EventLoopPromise<NIOSSLVerificationResult>
    ) {
        verified.succeed(.certificateVerified)
    }
}

/// A value that a running node can reload, such as a certificate. Each new connection takes the current value and keeps
/// it. Thread-safe.
package final class Rotating<Value: Sendable>: Sendable {
    private let state: Mutex<(value: Value, replacements: Int)>

    package init(_ value: Value) {
        state = Mutex((value, 0))
    }

    package var current: Value { state.withLock { $0.value } }

    /// How many times the value has been replaced. Callers use this to detect that derived state is outdated.
    package var replacements: Int { state.withLock { $0.replacements } }

    package func replace(with new: Value) {
        state.withLock { $0 = (new, $0.replacements + 1) }
    }
}
