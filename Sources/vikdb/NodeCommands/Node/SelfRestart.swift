import Glibc
import VikClientCommands
import VikWire

/// Re-executes the program when the node's member id turns out to be wrong. The new program first asks members of the
/// cluster for the right id. Their addresses are passed in the environment, so that the flags stay as the operator
/// wrote them.
enum SelfRestart {
    private static let variable = "VIKDB_MEMBERS_TO_ASK"

    /// The addresses passed by the previous program; empty if there was none.
    static var membersToAsk: [HostPort] {
        guard let text = getenv(variable) else { return [] }
        return String(cString: text).split(separator: ",").compactMap { try? HostPort.parse(String($0)) }
    }

    /// Returns only if it fails; `errno` says why.
    static func start(asking members: [HostPort]) {
        // Avoid setenv: a DNS lookup still blocked on another thread may be reading the current environment.
        let own = strdup("\(variable)=\(members.map(\.description).joined(separator: ","))")
        var environment: [UnsafeMutablePointer<CChar>?] = [own]
        var next = environ
        while let text = next.pointee {
            if strncmp(text, variable + "=", variable.utf8.count + 1) != 0 { environment.append(text) }
            next += 1
        }
        let arguments = Arguments.all.map { argument in
            (argument + [0]).withUnsafeBytes { strdup($0.bindMemory(to: CChar.self).baseAddress!) }
        }
        execve("/proc/self/exe", arguments + [nil], environment + [nil])
    }
}
