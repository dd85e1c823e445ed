import Glibc
import NIOPosix
import VikClient
import VikNetwork

/// Which nodes a program talks to, and with which credentials. No file is read before ``configuration()``.
package struct ConnectionSettings: Sendable {
    package enum TokenSource: Sendable {
        case text(String)
        /// Read again every few seconds, and whenever a node rejects the token.
        case file(String)
        /// `VIKDB_TOKEN`, or else the file that `VIKDB_TOKEN_FILE` names, if either is set.
        case environment
    }

    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    package var endpoints: [APITarget]
    /// Nil for the system's CAs.
    package var caFile: String?
    package var certificateFile: String?
    package var keyFile: String?
    package var token: TokenSource?
    /// One sentence for each setting that was given and has no effect.
    package private(set) var warnings: [String] = []

    /// NIO's shared group would start a thread for each core.
    package static let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: 1)

    /// Uses exactly these values, whatever the environment holds.
    package init(endpoints: [APITarget], caFile: String? = nil, token: TokenSource? = nil) {
        self.endpoints = endpoints
        self.caFile = caFile
        self.token = token
    }

    /// Takes each credential from its flag, or else from its environment variable.
    package init(endpoints: EndpointList, flags: CredentialFlags) {
        caFile = flags.tlsCAFile ?? Self.variable("VIKDB_TLS_CA_FILE")
        certificateFile = flags.tlsCertFile ?? Self.variable("VIKDB_TLS_CERT_FILE")
        // Whoever has set up TLS does not mean to send a token in clear.
        self.endpoints = endpoints.targets(defaultsToHTTPS: caFile != nil || certificateFile != nil)
        keyFile = flags.tlsKeyFile ?? Self.variable("VIKDB_TLS_KEY_FILE")
        token = flags.tokenFile.map(TokenSource.file) ?? .environment
        if flags.hasTLSFlag, !usesTLS {
            warnings.append("the -tls flags have no effect, because no endpoint begins with https://")
        }
        if flags.tokenFile == nil, Self.variable("VIKDB_TOKEN") != nil, Self.variable("VIKDB_TOKEN_FILE") != nil {
            warnings.append("VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
        }
    }

    /// The value of an environment variable; nil if it is unset or empty.
    package static func variable(_ name: String) -> String? {
        guard let pointer = getenv(name) else { return nil }
        let value = String(cString: pointer)
        return value.isEmpty ? nil : value
    }

    package var usesTLS: Bool { endpoints.contains(where: \.isSecure) }

    /// The file that holds the token, if there is one.
    package var tokenFile: String? {
        switch token {
        case .file(let path): path
        case .environment: TokenFile.clientFile(at: nil)
        case .text, nil: nil
        }
    }

    /// Reads the credentials.
    package func configuration() throws(Failure) -> VikClient.Configuration {
        try configuration(trust: trust())
    }

    /// For a program that also opens connections itself, since a file may be a pipe that can be read only once.
    package func configuration(trust: APITrust?) throws(Failure) -> VikClient.Configuration {
        var configuration = VikClient.Configuration(tls: trust.map(VikClient.TLS.init(trust:)))
        switch token {
        case nil: break
        case .text(let text): configuration.token = text
        case .file(let path): try Self.readToken(at: path, into: &configuration)
        case .environment: try Self.readToken(at: nil, into: &configuration)
        }
        configuration.eventLoopGroup = Self.eventLoops
        configuration.logger = nil
        configuration.triesEveryEndpoint = true
        return configuration
    }

    /// Reads the TLS files, and again after they change. Nil if no endpoint uses HTTPS.
    package func trust() throws(Failure) -> APITrust? {
        guard usesTLS else { return nil }
        guard (certificateFile == nil) == (keyFile == nil) else {
            throw Failure(description: "-tls-cert-file and -tls-key-file must be given together")
        }
        let client = certificateFile.flatMap { certificate in keyFile.map { (certificate, $0) } }
        let paths = [caFile, certificateFile, keyFile].compactMap(\.self)
        do {
            return try APITrust(following: paths) { [caFile] () throws(CredentialFileError) in
                let credentials = try APIClientCredentials(authorityFile: caFile, client: client)
                return APITrust { try credentials.dialling(name: $0) }
            }
        } catch {
            throw Failure(description: "\(error)")
        }
    }

    /// - Parameter path: nil for the environment's token.
    private static func readToken(at path: String?, into configuration: inout VikClient.Configuration) throws(Failure) {
        do {
            configuration.token = try TokenFile.clientToken(at: path)
        } catch {
            throw Failure(description: "\(error)")
        }
        guard let file = TokenFile.clientFile(at: path) else { return }
        configuration.followsTokenFile = true
        configuration.tokenProvider = {
            // A pipe can be read only once, and opening it again could block.
            var status = stat()
            guard stat(file, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { throw CancellationError() }
            return try TokenFile.clientToken(at: file) ?? ""
        }
    }
}
