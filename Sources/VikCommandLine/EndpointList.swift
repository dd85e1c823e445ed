import ArgumentParser
import VikClient

/// A comma-separated list of URLs, whose schemes may be left out.
package struct EndpointList: Sendable {
    private let urls: [String]

    package var count: Int { urls.count }

    package init(_ text: String) throws {
        let entries = text.split(separator: ",", omittingEmptySubsequences: false)
        urls = try entries.enumerated().map { position, entry in
            let entry = entry.filter { !$0.isWhitespace }
            guard !entry.contains("@") else {
                throw ValidationError("an endpoint takes no name or password; set VIKDB_TOKEN or -token-file")
            }
            let url = String(entry.hasSuffix("/") ? entry.dropLast() : entry[...])
            guard (try? APITarget(url: url)) != nil else {
                let name: String = APITarget.quoted(url) ?? "entry \(position + 1)"
                throw ValidationError("expected http://host:port or https://host:port instead of \(name)")
            }
            return url
        }
    }

    /// - Parameter defaultsToHTTPS: whether a URL without a scheme means HTTPS.
    package func targets(defaultsToHTTPS: Bool) -> [APITarget] {
        urls.compactMap { try? APITarget(url: $0, defaultsToHTTPS: defaultsToHTTPS) }
    }
}
