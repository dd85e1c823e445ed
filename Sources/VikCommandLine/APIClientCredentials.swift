import Glibc
import NIOCore
import NIOSSL
import VikNetwork

/// The TLS settings of a command that uses the HTTP API: the CAs it trusts and the certificate it presents. Its errors
/// name the command's flags.
package struct APIClientCredentials: Sendable {
    private let context: NIOSSLContext
    /// Nil for the system's CAs or a CA directory, which the TLS library searches itself.
    private let authorities: TrustedAuthorities?
    private let advice: TLSAdvice

    /// Several times the size of a system CA bundle.
    private static let maxFileBytes = 4 << 20

    /// - Parameters:
    ///   - file: a PEM file containing the node's certificate or its CA, or a CA directory prepared by
    ///     `openssl rehash`; nil uses the system's CAs.
    ///   - client: a certificate and its key, in PEM, for nodes that ask for one.
    package init(
        authorityFile file: String?, client: (certificate: String, key: String)? = nil
    ) throws(CredentialFileError) {
        let folder = Self.isFolder(file) ? file : nil
        let authorities = try Self.contents(folder == nil ? file : nil, of: "-tls-ca-file")
        let certificate = try Self.contents(client?.certificate, of: "-tls-cert-file")
        let key = try Self.contents(client?.key, of: "-tls-key-file")
        let advice = TLSAdvice(authorityFile: file, certificateFile: client?.certificate)
        do throws(CredentialsError) {
            try self.init(authorities: authorities, folder: folder, certificate: certificate, key: key, advice)
        } catch {
            if file == nil, error == .otherKey, !Self.hasSystemAuthorities {
                throw CredentialFileError(description: TLSAdvice.withoutSystemAuthorities)
            }
            let (path, text) =
                switch error.file {
                case .authorities: (file, authorities)
                case .certificate: (client?.certificate, certificate)
                case .key: (client?.key, key)
                }
            throw CredentialFileError(description: "\(path ?? ""): \(error)\(error.hint(about: text ?? []))")
        }
    }

    private init(
        authorities: [UInt8]?, folder: String?, certificate: [UInt8]?, key: [UInt8]?, _ advice: TLSAdvice
    ) throws(CredentialsError) {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.minimumTLSVersion = .tlsv12
        if let folder { tls.trustRoots = .file(folder) }
        var trusted: TrustedAuthorities?
        if let authorities {
            trusted = try TrustedAuthorities(file: authorities)
            // Otherwise the TLS library would load the system's CAs.
            tls.trustRoots = .certificates([])
        }
        if let certificate, let key {
            let own = try CertifiedKey(certificate: certificate, key: key)
            tls.certificateChain = try own.sources
            tls.privateKey = .privateKey(own.key)
        }
        context = try CertifiedKey.context(tls)
        self.authorities = trusted
        self.advice = advice
    }

    /// Without them, the TLS library rejects any configuration that has no CAs of its own, and does not say why.
    private static var hasSystemAuthorities: Bool {
        (try? NIOSSLContext(configuration: .makeClientConfiguration())) != nil
    }

    private static func isFolder(_ path: String?) -> Bool {
        var status = stat()
        guard let path, stat(path, &status) == 0 else { return false }
        return status.st_mode & S_IFMT == S_IFDIR
    }

    private static func contents(_ path: String?, of flag: String) throws(CredentialFileError) -> [UInt8]? {
        guard let path else { return nil }
        do throws(PrivateFile.Failure) {
            return try PrivateFile.readUnchecked(path, as: .pem, maxBytes: maxFileBytes)
        } catch {
            throw CredentialFileError(description: "\(PrivateFile.label(flag, path)): \(error)")
        }
    }

    /// The first handlers of a connection that the client dials.
    ///
    /// - Parameter name: the host name that the node's certificate must match; nil matches the IP address instead.
    package func dialling(name: String?) throws -> [any ChannelHandler] {
        try secureHandlers(name: name) + [TLSAdviceHandler(advice, serverName: name)]
    }

    /// Accepts any certificate. Only for a request to this machine that carries no credentials.
    @Sendable package static func unverifiedHandlers(name: String?) throws -> [any ChannelHandler] {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.certificateVerification = .none
        tls.trustRoots = .certificates([])
        return SecureChannel.handlers(
            try NIOSSLClientHandler(context: CertifiedKey.context(tls), serverHostname: name))
    }

    private func secureHandlers(name: String?) throws -> [any ChannelHandler] {
        guard let authorities else {
            return SecureChannel.handlers(try NIOSSLClientHandler(context: context, serverHostname: name))
        }
        return try SecureChannel.handlers(trusting: authorities, as: .server) { verify in
            try NIOSSLClientHandler(context: context, serverHostname: name, customVerificationCallback: verify)
        }
    }
}

/// Which file cannot be used, and why.
package struct CredentialFileError: Error, CustomStringConvertible {
    package let description: String
}
