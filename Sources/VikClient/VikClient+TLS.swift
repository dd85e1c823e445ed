import NIOSSL

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// The CAs to trust for `https` endpoints, and the certificate to present to nodes that require one.
    public struct TLS: Sendable {
        let trust: APITrust

        package init(trust: APITrust) {
            self.trust = trust
        }

        /// Reads PEM files. New connections follow when they change, unless the new contents are invalid.
        ///
        /// - Parameters:
        ///   - caFile: The root CAs to trust; by default the system's.
        ///   - certificateFile: The client's certificate, followed by any intermediates.
        ///   - keyFile: The unencrypted private key of that certificate.
        public init(caFile: String? = nil, certificateFile: String? = nil, keyFile: String? = nil) throws(VikError) {
            guard (certificateFile == nil) == (keyFile == nil) else {
                throw VikError(.invalidConfiguration, "certificateFile and keyFile must be given together")
            }
            // Later errors name the path, but this may be the key itself.
            for (name, path) in [("certificate", certificateFile), ("key", keyFile)] {
                guard let path, !FileManager.default.fileExists(atPath: path) else { continue }
                throw VikError(.invalidConfiguration, "cannot find the \(name) file: give its path, not its contents")
            }
            // The program may change its directory before the files are read again.
            let paths = [caFile, certificateFile, keyFile].map { $0.map(Self.absolutePath) }
            trust = try APITrust(following: paths.compactMap(\.self)) { () throws(VikError) in
                try Self.read(caFile: paths[0], certificateFile: paths[1], keyFile: paths[2]).trust
            }
        }

        static func absolutePath(_ path: String) -> String {
            path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
        }

        private static func read(caFile: String?, certificateFile: String?, keyFile: String?) throws(VikError) -> TLS {
            var configuration = TLSConfiguration.makeClientConfiguration()
            configuration.minimumTLSVersion = .tlsv12
            // By default BoringSSL verifies neither Ed25519 nor P-521.
            configuration.verifySignatureAlgorithms = [
                .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
                .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
            ]
            if let caFile { configuration.trustRoots = .certificates(try Self.certificates(in: caFile)) }
            if let certificateFile, let keyFile {
                configuration.certificateChain = try Self.certificates(in: certificateFile).map { .certificate($0) }
                let text = try Self.pem(in: keyFile)
                guard let key = try? NIOSSLPrivateKey(bytes: text, format: .pem) else {
                    throw VikError(.invalidConfiguration, "\(keyFile) contains no unencrypted PEM private key")
                }
                configuration.privateKey = .privateKey(key)
            }
            return try TLS(configuration)
        }

        /// Uses a configuration of swift-nio-ssl as it is.
        public init(_ configuration: TLSConfiguration) throws(VikError) {
            do {
                let context = try NIOSSLContext(configuration: configuration)
                trust = APITrust { [try NIOSSLClientHandler(context: context, serverHostname: $0)] }
            } catch NIOSSLError.failedToLoadPrivateKey {
                throw VikError(.invalidConfiguration, "the private key does not match the certificate")
            } catch _ where Self.lacksAuthorities(configuration) {
                throw VikError(
                    .invalidConfiguration, "this machine has no CA certificates: set caFile, or install the system's")
            } catch {
                throw VikError(.invalidConfiguration, "invalid TLS configuration: \(error)")
            }
        }

        /// Whether it relies on the system's CAs, and there are none. swift-nio-ssl then fails without a reason.
        private static func lacksAuthorities(_ configuration: TLSConfiguration) -> Bool {
            guard configuration.trustRoots ?? .default == .default else { return false }
            return (try? NIOSSLContext(configuration: .makeClientConfiguration())) == nil
        }

        private static func certificates(in path: String) throws(VikError) -> [NIOSSLCertificate] {
            let text = try pem(in: path)
            guard let certificates = try? NIOSSLCertificate.fromPEMBytes(text), !certificates.isEmpty else {
                throw VikError(.invalidConfiguration, "\(path) contains no PEM certificate, or a damaged one")
            }
            return certificates
        }

        /// PEM is ASCII, so dropping all other bytes undoes byte order marks and UTF-16. Indentation goes too.
        private static func pem(in path: String) throws(VikError) -> [UInt8] {
            guard let contents = FileManager.default.contents(atPath: path) else {
                let cause = Platform.readError(ofFile: path) ?? "not a regular file"
                throw VikError(.invalidConfiguration, "cannot read \(path): \(cause)")
            }
            let text = String(decoding: contents.filter { 1...0x7F ~= $0 }, as: UTF8.self)
            // Files without a final newline may have been concatenated.
            let lines = text.replacing("-----BEGIN", with: "\n-----BEGIN").split(whereSeparator: \.isNewline)
            return Array((lines.map { $0.drop(while: \.isWhitespace) }.joined(separator: "\n") + "\n").utf8)
        }
    }
}
