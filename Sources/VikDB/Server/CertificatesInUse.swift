import VikNetwork

/// The certificates that the node presents to clients and peers.
struct CertificatesInUse {
    private static let secondsPerDay: Int = 86_400
    /// The log begins to warn at the same time.
    private static let warningDays: Int = 30

    let api: Rotating<APICredentials>?
    let peers: Rotating<PeerCredentials>?

    /// One sentence for each certificate or CA that expires soon, or has expired.
    ///
    /// - Parameter now: in seconds since 1970.
    func warnings(at now: Int) -> [String] {
        let api = api?.current.validities
        let peers = peers?.current.validities
        let expiries: [(subject: String, time: Int?)] = [
            ("the certificate of -tls-cert-file", api?.own?.upperBound),
            ("a CA for clients' connections", api?.firstAuthorityEnd),
            ("the certificate of -peer-cert-file", peers?.own?.upperBound),
            ("a CA of -peer-ca-file", peers?.firstAuthorityEnd),
        ]
        return expiries.compactMap { subject, time in
            guard let time, time - now < Self.warningDays * Self.secondsPerDay else { return nil }
            return
                "\(subject) \(time < now ? "expired" : "expires soon,") on \(CertificateValidity.date(time)): renew it"
        }
    }
}
