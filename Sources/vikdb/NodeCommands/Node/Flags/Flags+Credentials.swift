import VikDB
import VikNetwork
import VikWire

/// The credentials that the node presents to clients and peers, and the files they come from.
struct LiveCredentials {
    var api: Rotating<APICredentials>?
    var peers: Rotating<PeerCredentials>?
    var rootToken: Rotating<Token?>?
    var files: [LiveFiles] = []
    var warnings: [String] = []
}

extension Flags {
    /// Reads the secret and certificate files.
    ///
    /// - Throws: `.flags` if one of them cannot be used.
    func credentials() throws(StartError) -> LiveCredentials {
        var credentials = LiveCredentials()
        try addAPICertificate(to: &credentials)
        try addRootToken(to: &credentials)
        try addPeerCredentials(to: &credentials)
        return credentials
    }

    /// For a command that speaks to the other members in the node's place.
    func peerCredentials() throws(StartError) -> Rotating<PeerCredentials>? {
        var credentials = LiveCredentials()
        try addPeerCredentials(to: &credentials)
        return credentials.peers
    }

    private func addAPICertificate(to credentials: inout LiveCredentials) throws(StartError) {
        guard let tlsCertFile = main.tlsCertFile, let tlsKeyFile = main.tlsKeyFile else { return }
        let files = CredentialFiles.Certificate(
            certificate: ("-tls-cert-file", tlsCertFile), key: ("-tls-key-file", tlsKeyFile),
            authority: security.tlsClientCAFile.map { ("-tls-client-ca-file", $0) })
        let loaded = try LiveFiles.reading(
            files.paths, certificate: tlsCertFile, authorities: security.tlsClientCAFile,
            validities: { (api: APICredentials) in api.validities }
        ) {
            () throws(StartError) in
            try files.read { certificate, key, authority throws(CredentialsError) in
                try APICredentials(certificate: certificate, key: key, clientAuthority: authority)
            }
        }
        credentials.api = loaded.value
        credentials.files.append(loaded.files)
    }

    private func addRootToken(to credentials: inout LiveCredentials) throws(StartError) {
        guard let path = main.rootTokenFile else { return }
        if FileVersion(path) == nil {
            credentials.warnings.append(
                PrivateFile.label("-root-token-file", path) + " does not exist, so there is no root token until it does"
            )
        }
        // If a reload fails, other credentials stay in use. The root token grants access, so it falls back to none.
        var loaded = try LiveFiles.reading(
            [path], certificate: nil, authorities: nil, validities: { (_: Token?) in [] }, fallback: .some(nil)
        ) {
            () throws(StartError) in FileVersion(path) == nil ? nil : try CredentialFiles.rootToken(path)
        }
        loaded.files.failureText = "the root token is withdrawn, because its file cannot be used"
        credentials.rootToken = loaded.value
        credentials.files.append(loaded.files)
    }

    private func addPeerCredentials(to credentials: inout LiveCredentials) throws(StartError) {
        guard main.nodeID != nil else { return }
        guard main.clusterSecretFile != nil || security.peerCertFile != nil else { return }
        let paths: [String?] = [
            main.clusterSecretFile, security.peerCertFile, security.peerKeyFile, security.peerCAFile,
        ]
        var loaded = try LiveFiles.reading(
            paths.compactMap(\.self), certificate: security.peerCertFile, authorities: security.peerCAFile,
            validities: { (peers: PeerCredentials) in peers.validities }
        ) {
            [main, security] () throws(StartError) in try Self.peerCredentials(main, security)
        }
        let peers = loaded.value
        if let secretFile = main.clusterSecretFile {
            loaded.files.fingerprints[secretFile] = { peers.current.secrets.map(\.fingerprint).joined(separator: ", ") }
        }
        credentials.peers = peers
        credentials.files.append(loaded.files)
    }

    private static func peerCredentials(_ main: MainFlags, _ security: SecurityFlags) throws(StartError)
        -> PeerCredentials
    {
        var secrets: [ClusterSecret] = []
        if let secretFile = main.clusterSecretFile { secrets = try CredentialFiles.secrets(secretFile) }
        guard let peerCertFile = security.peerCertFile, let peerKeyFile = security.peerKeyFile else {
            return PeerCredentials(secrets)
        }
        let files = CredentialFiles.Certificate(
            certificate: ("-peer-cert-file", peerCertFile), key: ("-peer-key-file", peerKeyFile),
            authority: security.peerCAFile.map { ("-peer-ca-file", $0) })
        let credentials = try files.read { certificate, key, authority throws(CredentialsError) in
            try PeerCredentials(certificate: certificate, key: key, authorities: authority, secrets: secrets)
        }
        // A single node has no peers to reject it.
        if main.cluster?.count != 1, let objection = credentials.objectionOfPeers {
            throw .flags(
                "-peer-cert-file \(peerCertFile): the other nodes would reject it, given the same -peer-ca-file: "
                    + "\(objection)")
        }
        return credentials
    }
}
