import ArgumentParser
import Glibc
import VikNetwork
import VikWire

/// The names and addresses of one machine, separated by commas.
enum HostList {
    /// A generous limit on subject alternative names.
    static let maxCount: Int = 64

    /// - Throws: `ValidationError` unless each entry is a host name, or an address that others can connect to.
    static func parse(_ text: String) throws -> [String] {
        let hosts = text.split(separator: ",", omittingEmptySubsequences: false).map(withoutBrackets)
        guard hosts.count <= maxCount else { throw ValidationError("a machine has at most \(maxCount) names") }
        for host in hosts {
            if (try? HostPort.parse(host)) != nil {
                throw ValidationError("expected no port in '\(host)'; -api-port and -replication-port choose ports")
            }
            guard isHost(host), let address = try? HostPort(host: host, port: 1) else {
                throw ValidationError("'\(host)' is not a host name or address")
            }
            if address.isUnspecified {
                throw ValidationError("\(host) stands for all interfaces, expected an address that others can reach")
            }
        }
        return hosts
    }

    /// Like ``parse(_:)``, for a new certificate.
    static func parseNew(_ text: String) throws -> [String] {
        let hosts: [String] = try parse(text)
        try requireMatchable(hosts)
        return hosts
    }

    static func requireMatchable(_ hosts: some Sequence<String>) throws {
        guard let name = hosts.first(where: { !isAddress($0) && !TrialHandshake.canMatch($0) }) else { return }
        throw ValidationError("no client could match a certificate for '\(name)'; use only letters, digits, - and .")
    }

    /// Whether a certificate can be issued for this name or address.
    static func isHost(_ name: String) -> Bool {
        guard (try? HostPort(host: name, port: 1)) != nil else { return false }
        let labels = name.split(separator: ".")
        // A malformed IP address would otherwise be accepted as a host name that matches nothing.
        if name.contains(":") || labels.last?.allSatisfy(\.isNumber) == true { return isAddress(name) }
        return labels.allSatisfy { $0.utf8.count <= 63 }
    }

    static func isAddress(_ name: String) -> Bool {
        var address = [UInt8](repeating: 0, count: 16)
        return inet_pton(name.contains(":") ? AF_INET6 : AF_INET, name, &address) == 1
    }

    static func isLoopback(_ host: String) -> Bool {
        (try? HostPort(host: host, port: 1))?.isLoopback ?? false
    }

    /// People copy IPv6 addresses from URLs.
    private static func withoutBrackets(_ entry: Substring) -> String {
        let hasBrackets = entry.hasPrefix("[") && entry.hasSuffix("]")
        return String(hasBrackets ? entry.dropFirst().dropLast() : entry)
    }
}
