import Logging
import NIOPosix

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A client with the settings of the command line.
    ///
    /// It reads `VIKDB_ENDPOINTS` (by default `http://localhost:8080`), `VIKDB_TOKEN` or `VIKDB_TOKEN_FILE`,
    /// `VIKDB_TLS_CA_FILE`, `VIKDB_TLS_CERT_FILE` and `VIKDB_TLS_KEY_FILE`. The files may be replaced while it runs. A
    /// token or TLS in `configuration` takes precedence.
    public static func fromEnvironment(configuration: Configuration = .init()) throws(VikError) -> VikClient {
        try VikClient(environment: ProcessInfo.processInfo.environment, configuration: configuration)
    }

    package init(environment: [String: String], configuration: Configuration = .init()) throws(VikError) {
        let urls: [String] = APITarget.entries(of: environment["VIKDB_ENDPOINTS"] ?? "http://localhost:8080")
        guard !urls.isEmpty else {
            throw VikError(.invalidConfiguration, "VIKDB_ENDPOINTS is empty: list the nodes' URLs, or unset it")
        }
        let variables = environment.filter { !$0.value.isEmpty }
        var configuration = configuration
        if configuration.token == nil, configuration.tokenProvider == nil { try configuration.readToken(variables) }
        let files = ["CA", "CERT", "KEY"].map { variables["VIKDB_TLS_\($0)_FILE"] }
        if configuration.tls == nil, files.contains(where: { $0 != nil }) {
            guard (files[1] == nil) == (files[2] == nil) else {
                throw VikError(.invalidConfiguration, "VIKDB_TLS_CERT_FILE and VIKDB_TLS_KEY_FILE must be set together")
            }
            configuration.tls = try TLS(caFile: files[0], certificateFile: files[1], keyFile: files[2])
        }
        self.init(urls, configuration: configuration)
        _ = try pool.get()
    }
}

extension VikClient.Configuration {
    fileprivate mutating func readToken(_ variables: [String: String]) throws(VikError) {
        token = variables["VIKDB_TOKEN"]
        guard let path = variables["VIKDB_TOKEN_FILE"].map(VikClient.TLS.absolutePath) else { return }
        guard token == nil else {
            logger?.warning("VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
            return
        }
        token = try Self.token(inFile: path)
        followsTokenFile = true
        tokenProvider = {
            try await NIOThreadPool.singleton.runIfActive {
                // A pipe can be read only once, and opening it again could block.
                guard Platform.FileStamp(of: path) != nil else { throw CancellationError() }
                return try Self.token(inFile: path)
            }
        }
    }

    /// Errors do not quote the path, which may be a token that was given by mistake.
    private static func token(inFile path: String) throws(VikError) -> String {
        guard let contents = Platform.contents(ofFile: path, atMost: 64 << 10) else {
            let cause = Platform.readError(ofFile: path) ?? "it is a directory, or too large"
            throw VikError(.invalidConfiguration, "cannot read VIKDB_TOKEN_FILE: \(cause)")
        }
        // A token is ASCII, so this undoes byte order marks and UTF-16.
        let text = String(decoding: contents.filter { 1...0x7F ~= $0 }, as: UTF8.self)
        do {
            return try VikClient.checked(token: text)
        } catch {
            throw VikError(.invalidConfiguration, "VIKDB_TOKEN_FILE: \(error.message)")
        }
    }
}
