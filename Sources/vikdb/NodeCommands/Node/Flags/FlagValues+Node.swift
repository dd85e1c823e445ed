import ArgumentParser
import Logging
import VikClientCommands
import VikCommandLine
import VikNode
import VikService
import VikStorage
import VikTransport
import VikWire

/// The values that only the flags of a node take.
extension FlagValues {
    /// Parses a comma-separated list of `old=new`, both `host:port`.
    static func addressChanges(_ text: String) throws -> AddressChanges {
        let changes = try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let parts = entry.drop { $0 == " " }.split(separator: "=", omittingEmptySubsequences: false)
            guard parts.count == 2 else {
                throw ValidationError("expected host:port=host:port,…, but \(position(of: entry, in: text)) is not")
            }
            return (old: try address(String(parts[0])), new: try address(String(parts[1])))
        }
        let old = Set(changes.map(\.old.canonical))
        guard old.count == changes.count, Set(changes.map(\.new.canonical)).count == changes.count else {
            throw ValidationError("an address is listed twice")
        }
        // It would be impossible to tell later whether the change had already been made.
        if let both = changes.first(where: { old.contains($0.new.canonical) })?.new {
            throw ValidationError("\(both) is an old and a new address: change them in two steps, via a third address")
        }
        return AddressChanges(changes)
    }

    /// Parses a comma-separated list of host names.
    static func hosts(_ text: String) throws -> [String] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let host = String(entry.drop { $0 == " " })
            guard (try? HostPort(host: host, port: 80)) != nil else {
                throw ValidationError("expected names without ports, but \(position(of: entry, in: text)) is not")
            }
            return host
        }
    }

    /// Parses a comma-separated list of `scheme://host:port`, normalized the way browsers send origins.
    static func origins(_ text: String) throws -> [String] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            var origin = entry.drop { $0 == " " }.lowercased()
            for (scheme, port) in [("http://", ":80"), ("https://", ":443")]
            where origin.hasPrefix(scheme) && origin.hasSuffix(port) {
                origin.removeLast(port.count)
            }
            let parts = origin.split(separator: "://", omittingEmptySubsequences: false)
            guard parts.count == 2, !parts[0].isEmpty, HostPort(authority: String(parts[1])) != nil else {
                throw ValidationError(
                    "expected scheme://host or scheme://host:port, but \(position(of: entry, in: text)) is not")
            }
            return origin
        }
    }

    static func level(_ text: String) throws -> Level {
        guard let number = UInt16(text), let level = Level(rawValue: number), level >= .oldest else {
            throw ValidationError(
                "expected a level from \(Level.oldest) to \(Level.newest); see docs/upgrades.md, \"Downgrading\""
            )
        }
        return level
    }

    static func readConsistency(_ text: String) throws -> ReadConsistency {
        guard let consistency = ReadConsistency(rawValue: text.lowercased()) else {
            throw ValidationError("expected linearizable or stale")
        }
        return consistency
    }

    static func onOrOff(_ text: String) throws -> Bool {
        let text = text.lowercased()
        guard text == "on" || text == "off" else { throw ValidationError("expected on or off") }
        return text == "on"
    }

    static func plainPeers(_ text: String) throws -> Bool {
        guard text.lowercased() == "any" else {
            throw ValidationError("expected any, which opens the port; remove the flag if every node has the secret")
        }
        return true
    }

    static func compression(_ text: String) throws -> BlockCompression {
        guard let compression = BlockCompression.allCases.first(where: { "\($0)" == text.lowercased() }) else {
            throw ValidationError("expected \(BlockCompression.allCases.map { "\($0)" }.joined(separator: " or "))")
        }
        return compression
    }

    static func logFormat(_ text: String) throws -> LogFormat {
        guard let format = LogFormat(rawValue: text.lowercased()) else {
            throw ValidationError("expected text or json")
        }
        return format
    }

    static func logLevel(_ text: String) throws -> Logger.Level {
        let name: String = text.lowercased()
        guard let level = Logger.Level(rawValue: name == "warn" ? "warning" : name) else {
            throw ValidationError("expected \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        return level
    }
}
