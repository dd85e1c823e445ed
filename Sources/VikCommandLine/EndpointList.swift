import ArgumentParser
import VikClient

/// A comma-separated list of URLs, whose schemes may be left out.
package struct EndpointList: Sendable {
    private let urls: [String]

    package var count: Int { urls.count }

    package init(_ text: String) throws {
        urls = APITarget.entries(of: text)
        guard !urls.isEmpty else { throw ValidationError("expected http://host:port or https://host:port") }
        for (position, url) in urls.enumerated() {
            guard !url.contains("@") else {
                throw ValidationError("an endpoint takes no name or password; set VIKDB_TOKEN or -token-file")
            }
            guard (try? APITarget(endpoint: url)) != nil else {
                let name: String = APITarget.quoted(url) ?? "entry \(position + 1)"
                throw ValidationError("expected http://host:port or https://host:port instead of \(name)")
            }
        }
    }

    /// - Parameter defaultsToHTTPS: whether a URL without a scheme means HTTPS.
    package func targets(defaultsToHTTPS: Bool) -> [APITarget] {
        urls.compactMap { try? APITarget(endpoint: $0, defaultsToHTTPS: defaultsToHTTPS) }
    }
}
