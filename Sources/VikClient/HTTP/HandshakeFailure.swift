import NIOSSL

/// Explains the errors of swift-nio-ssl in terms of the parameters of ``VikClient/TLS``.
enum HandshakeFailure {
    private static let maxListedHosts: Int = 8
    private static let explanations: [(code: String, sentence: String)] = [
        ("CERTIFICATE_VERIFY_FAILED", "the node's certificate is expired or not from a trusted CA: see caFile"),
        ("CERTIFICATE_REQUIRED", "the node requires a client certificate: set certificateFile and keyFile"),
        ("ALERT_CERTIFICATE", "the node rejected the client certificate"),
        ("WRONG_VERSION_NUMBER", "the port does not speak TLS: try http://"),
    ]

    /// What to do about a common handshake error; nil for other errors.
    ///
    /// - Parameter presented: the node's certificate, if the handshake got that far.
    static func explanation(of error: any Error, host: String, presented: NIOSSLCertificate?) -> String? {
        if error as? NIOSSLExtraError == .failedToValidateHostname {
            return "the node's certificate is for \(presented.map(hostList) ?? "another host"), not for \(host)"
        }
        guard error is NIOSSLError || error is NIOSSLExtraError || error is BoringSSLError else { return nil }
        let text = "\(error)"
        return explanations.first { text.contains($0.code) }?.sentence
    }

    /// The first host names and addresses of a certificate, safe to print.
    private static func hostList(of certificate: NIOSSLCertificate) -> String {
        let hosts = CertificateHosts.list(in: (try? certificate.toDERBytes()) ?? [])
        guard !hosts.isEmpty else { return "no host" }
        let rest = hosts.count - maxListedHosts
        return hosts.prefix(maxListedHosts).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }
}
