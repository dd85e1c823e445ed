import VikDB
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
        if let tlsCertFile = api.tlsCertFile, let tlsKeyFile = api.tlsKeyFile {
            let files = CredentialFiles.Certificate(
                certificate: ("-tls-cert-file", tlsCertFile), key: ("-tls-key-file", tlsKeyFile),
                authority: self.api.tlsClientCAFile.map { ("-tls-client-ca-file", $0) })
            let (api, live) = try LiveFiles.reading(
                files.paths, certificate: tlsCertFile, authorities: self.api.tlsClientCAFile,
                ends: { (api: APICredentials) in api.ends }
            ) {
                () throws(StartError) in
                try files.read { certificate, key, authority throws(CredentialsError) in
                    try APICredentials(certificate: certificate, key: key, clientAuthority: authority)
                }
            }
            credentials.api = api
            credentials.files.append(live)
        }
        if let path = api.rootTokenFile {
            if FileVersion(path) == nil {
                credentials.warnings.append(
                    "-root-token-file \(path) does not exist, so there is no root token until it does")
            }
            // It grants access, so it never outlives the file's content.
            let (token, read) = try LiveFiles.reading(
                [path], certificate: nil, authorities: nil, ends: { (_: Token?) in [] }, fallback: .some(nil)
            ) {
                () throws(StartError) in FileVersion(path) == nil ? nil : try CredentialFiles.rootToken(path)
            }
            var live = read
            live.failureText = "the root token is withdrawn, because its file cannot be used"
            credentials.rootToken = token
            credentials.files.append(live)
        }
        try replication.addCredentials(to: &credentials)
        return credentials
    }
}

extension ReplicationFlags {
    fileprivate func addCredentials(to credentials: inout LiveCredentials) throws(StartError) {
        if nodeID != nil, clusterSecretFile != nil || peerCertFile != nil {
            let paths = [clusterSecretFile, peerCertFile, peerKeyFile, peerCAFile].compactMap(\.self)
            let (peers, read) = try LiveFiles.reading(
                paths, certificate: peerCertFile, authorities: peerCAFile,
                ends: { (peers: PeerCredentials) in peers.ends }
            ) {
                [self] () throws(StartError) in try peerCredentials()
            }
            var live = read
            if let clusterSecretFile {
                live.notes[clusterSecretFile] = { peers.current.secrets.map(\.fingerprint).joined(separator: ", ") }
            }
            credentials.peers = peers
            credentials.files.append(live)
        }
    }

    private func peerCredentials() throws(StartError) -> PeerCredentials {
        let secrets =
            if let clusterSecretFile { try CredentialFiles.secrets(clusterSecretFile) } else { [ClusterSecret]() }
        guard let peerCertFile, let peerKeyFile else { return PeerCredentials(secrets) }
        let files = CredentialFiles.Certificate(
            certificate: ("-peer-cert-file", peerCertFile), key: ("-peer-key-file", peerKeyFile),
            authority: peerCAFile.map { ("-peer-ca-file", $0) })
        let credentials = try files.read { certificate, key, authority throws(CredentialsError) in
            try PeerCredentials(certificate: certificate, key: key, authorities: authority, secrets: secrets)
        }
        // A single node has no peers to reject it.
        if cluster?.count != 1, let objection = credentials.objectionOfPeers {
            throw .flags(
                "-peer-cert-file \(peerCertFile): the other nodes would reject it, given the same -peer-ca-file: "
                    + "\(objection)")
        }
        return credentials
    }
}
