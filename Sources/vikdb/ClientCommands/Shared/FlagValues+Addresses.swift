import ArgumentParser
import VikCommandLine
import VikWire

/// The addresses and names of nodes.
extension FlagValues {
    /// Parses `host:port`, or `:port` for all interfaces.
    package static func listenAddress(_ text: String) throws -> HostPort {
        guard let address = try? HostPort.parse(text, forListening: true) else {
            throw ValidationError("expected host:port, or :port for all interfaces")
        }
        return address
    }

    package static func address(_ text: String) throws -> HostPort {
        guard let address = try? HostPort.parse(text) else { throw ValidationError("expected host:port") }
        try rejectUnspecified(address)
        return address
    }

    /// Parses a comma-separated list of `host:port`.
    package static func addresses(_ text: String) throws -> [HostPort] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { entry in
            let name = String(entry.drop { $0 == " " })
            guard let address = try? HostPort.parse(name) else {
                throw ValidationError("expected host:port,host:port,…, but \(position(of: entry, in: text)) is not")
            }
            return address
        }
    }

    /// Names an entry of a comma-separated list without repeating it, since it may be a misplaced secret.
    package static func position(of entry: Substring, in list: String) -> String {
        "entry \(list[..<entry.startIndex].count { $0 == "," } + 1)"
    }

    package static func cluster(_ text: String) throws -> [HostPort] {
        let cluster = try addresses(text)
        for address in cluster { try rejectUnspecified(address) }
        guard Set(cluster.map(\.canonical)).count == cluster.count else {
            throw ValidationError("an address is listed twice")
        }
        guard cluster.count <= WireLimits.maxMembers else {
            throw ValidationError("\(cluster.count) members, expected at most \(WireLimits.maxMembers)")
        }
        return cluster
    }

    private static func rejectUnspecified(_ address: HostPort) throws {
        guard address.isUnspecified else { return }
        throw ValidationError("\(address) stands for all interfaces, expected an address that others can connect to")
    }

    package static func nodeName(_ text: String) throws -> String {
        guard (1...WireLimits.maxNodeNameBytes).contains(text.utf8.count),
            text.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
        else {
            throw ValidationError("expected 1 to \(WireLimits.maxNodeNameBytes) bytes without control characters")
        }
        return text
    }
}
