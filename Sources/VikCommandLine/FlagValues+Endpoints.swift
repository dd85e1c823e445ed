import ArgumentParser
import VikClient

extension FlagValues {
    /// Parses a comma-separated list of URLs.
    package static func endpoints(_ text: String) throws -> [APITarget] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let entry = entry.filter { !$0.isWhitespace }
            guard !entry.contains("@") else {
                throw ValidationError("an endpoint takes no name or password; set VIKDB_TOKEN or -token-file")
            }
            guard let target = try? APITarget(url: entry.hasSuffix("/") ? entry.dropLast() : entry[...]) else {
                throw ValidationError("expected http://host:port or https://host:port, but one entry is '\(entry)'")
            }
            return target
        }
    }
}
