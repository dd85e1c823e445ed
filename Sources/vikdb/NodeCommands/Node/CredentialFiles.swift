import VikDB
import VikGateway
import VikNetwork
import VikWire

/// Reads secret and certificate files. Their secret contents never appear in a message.
enum CredentialFiles {
    private static let maxCertificateBytes = 1 << 20

    /// A certificate, its key, and the CAs that sign the other side's certificate.
    struct Certificate {
        typealias File = (flag: String, path: String)

        let certificate: File
        let key: File
        let authority: File?

        var paths: [String] { [certificate.path, key.path] + (authority.map { [$0.path] } ?? []) }

        /// - Throws: `.flags` if a file cannot be used.
        func read<Credentials>(
            _ make: (_ certificate: [UInt8], _ key: [UInt8], _ authority: [UInt8]?) throws(CredentialsError) ->
                Credentials
        ) throws(StartError) -> Credentials {
            let certificateText = try contents(certificate, isPublic: true)
            let keyText = try contents(key)
            var authorityText: [UInt8]?
            if let authority { authorityText = try contents(authority, isPublic: true) }
            do throws(CredentialsError) {
                return try make(certificateText, keyText, authorityText)
            } catch {
                let (file, text) =
                    switch error.file {
                    case .certificate: (certificate, certificateText)
                    case .key: (key, keyText)
                    case .authorities: (authority ?? certificate, authorityText ?? [])
                    }
                throw .flags("\(file.flag) \(file.path): \(error)\(error.hint(about: text))")
            }
        }

        private func contents(_ file: File, isPublic: Bool = false) throws(StartError) -> [UInt8] {
            do throws(PrivateFile.Failure) {
                return try PrivateFile.read(file.path, as: .pem, maxBytes: maxCertificateBytes, isPublic: isPublic)
            } catch {
                throw .flags("\(PrivateFile.label(file.flag, file.path)): \(error)")
            }
        }
    }

    /// - Throws: `.flags` if the file is not private, or is neither empty nor a valid token.
    static func rootToken(_ path: String) throws(StartError) -> Token? {
        do {
            return try TokenFile.rootToken(at: path)
        } catch {
            throw .flags("\(PrivateFile.label("-root-token-file", path)): \(error)")
        }
    }

    /// - Throws: `.flags` if the file is not private or holds no valid secret.
    static func secrets(_ path: String) throws(StartError) -> [ClusterSecret] {
        do {
            return try ClusterSecret.parse(try PrivateFile.read(path, maxBytes: ClusterSecret.maxFileBytes))
        } catch {
            throw .flags("\(PrivateFile.label("-cluster-secret-file", path)): \(error)")
        }
    }
}
