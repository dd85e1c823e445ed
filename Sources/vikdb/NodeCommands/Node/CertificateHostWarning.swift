import Logging
import Synchronization
import VikNetwork
import VikPlatform
import VikWire

/// Warns if the API's certificate does not name the host at which clients reach this node, as when it was meant for
/// another node or the machine has moved. Only clients would notice otherwise. Thread-safe.
final class CertificateHostWarning: Sendable {
    private let flags: MainFlags
    private let credentials: Rotating<APICredentials>?
    private let logger: Logger
    /// Nil until the node has started, and if its host is unknown.
    private let host: Mutex<String?> = Mutex(nil)

    init(_ flags: MainFlags, _ credentials: Rotating<APICredentials>?, logger: Logger) {
        self.flags = flags
        self.credentials = credentials
        self.logger = logger
    }

    func nodeStarted(as member: MemberIdentity) {
        let listensEverywhere = flags.addr.host.isEmpty || flags.addr.isUnspecified
        // Such a standalone node announces localhost, for want of a better name.
        if member.address == nil, listensEverywhere, flags.advertiseAddr == nil { return }
        host.withLock { $0 = HostPort(authority: member.apiAddress.authority)?.host }
        check()
    }

    func fileReloaded(_ path: String) {
        if path == flags.tlsCertFile { check() }
    }

    private func check() {
        guard let host = host.withLock({ $0 }), let certificate = credentials?.current.certificate,
            !certificate.names(host)
        else { return }
        logger.warning(
            """
            -tls-cert-file does not name this node's host, so clients that connect to that host reject it: install \
            this node's own certificate, renew it with that name, or set -advertise-addr to a name that it has
            """,
            metadata: ["file": "\(flags.tlsCertFile ?? "")", "host": "\(host)", "names": "\(certificate.hostList)"])
    }
}
