import NIOCore
import NIOSSL
import VikNetwork
import VikPlatform

/// Explains a command's failed TLS handshake: the cause, and the flag that fixes it.
struct TLSAdvice: Sendable {
    /// `-tls-ca-file`
    let authorityFile: String?
    /// `-tls-cert-file`
    let certificateFile: String?

    private static let setAuthority: String = "set -tls-ca-file or VIKDB_TLS_CA_FILE to the cluster's ca.pem"
    static let withoutSystemAuthorities: String =
        "this machine has no CA certificates: \(setAuthority), or for a public CA install the package ca-certificates"

    /// - Parameters:
    ///   - host: the name or address that the command connected to.
    ///   - presented: the node's certificate, if the handshake got that far.
    /// - Returns: nil if there is nothing to add to the error.
    func sentence(about error: SecureChannelError, host: String, presented: PeerCertificate?) -> String? {
        if let objection = error.objection {
            return objection.isUntrusted
                ? "\(objection): check -tls-ca-file \(authorityFile ?? "")"
                : "\(objection): check the node's -tls-cert-file, and -tls-ca-file \(authorityFile ?? "")"
        }
        switch error.cause {
        case "CERTIFICATE_VERIFY_FAILED":
            let authorities = authorityFile.map { "a CA in -tls-ca-file \($0)" }
            return "the node's certificate has expired, or is not signed by "
                + (authorities ?? "one of this machine's CAs: \(Self.setAuthority)")
        case "WRONG_VERSION_NUMBER":
            return "the port does not speak HTTPS: use http:// in -endpoints, or start the node with -tls-cert-file"
        case let cause where cause.contains("failedToValidateHostname"):
            return "the node's certificate is for \(presented?.hostList ?? "another host"), not for \(host): "
                + "check -endpoints, and the node's -tls-cert-file"
        case let cause where cause.hasSuffix("CERTIFICATE_REQUIRED"):
            return "the node requires a client certificate: set -tls-cert-file and -tls-key-file"
        case let cause where cause.contains("_ALERT_") && (cause.contains("CERTIFICATE") || cause.hasSuffix("_CA")):
            return
                "the node rejected -tls-cert-file \(certificateFile ?? ""): it has expired, or is not signed by a CA "
                + "in the node's -tls-client-ca-file"
        default: return nil
        }
    }
}

/// Follows ``SecureChannel`` on a command's connection, and replaces its errors with ``TLSAdvice``.
///
/// Bound to its loop.
final class TLSAdviceHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private struct ExplainedError: Error, CustomStringConvertible {
        let description: String
    }

    private let advice: TLSAdvice
    /// Nil if the command connects to an IP address.
    private let serverName: String?

    init(_ advice: TLSAdvice, serverName: String?) {
        self.advice = advice
        self.serverName = serverName
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let failure = error as? SecureChannelError else { return context.fireErrorCaught(error) }
        let tls = try? context.pipeline.syncOperations.handler(type: NIOSSLClientHandler.self)
        let presented = (try? tls?.peerCertificate?.toDERBytes()).map { PeerCertificate($0) }
        let host = serverName ?? context.remoteAddress?.ipAddress ?? "this address"
        guard let sentence = advice.sentence(about: failure, host: host, presented: presented) else {
            return context.fireErrorCaught(error)
        }
        context.fireErrorCaught(ExplainedError(description: LogText.escaped(sentence)))
    }
}
