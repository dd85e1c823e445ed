import Glibc
import VikClientCommands
import VikDB
import VikNode
import VikWire

/// Re-executes the program when the node's member id or address turns out to be wrong. What it has learned is passed in
/// the environment, so that the flags stay as the operator wrote them.
enum SelfRestart {
    /// Holds the members to ask, and then any new address and its index, separated by spaces.
    private static let variable = "VIKDB_MEMBERS_TO_ASK"

    /// What the previous program has passed on, if there was one.
    static var passedOn: StartPlanner.Restart {
        let text: String = getenv(variable).map { String(cString: $0) } ?? ""
        let fields: [String] = text.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        var restart = StartPlanner.Restart()
        restart.membersToAsk = fields[0].split(separator: ",").compactMap { try? HostPort.parse(String($0)) }
        if fields.count == 3, let address = try? HostPort.parse(fields[1]), let index = UInt64(fields[2]) {
            restart.move = OwnMove(address: address, index: LogIndex(rawValue: index))
        }
        return restart
    }

    /// Returns only if it fails; `errno` says why.
    static func start(passing restart: StartPlanner.Restart) {
        let members: String = restart.membersToAsk.map(\.description).joined(separator: ",")
        // Avoid setenv: a DNS lookup still blocked on another thread may be reading the current environment.
        let own = strdup("\(variable)=\(members)" + (restart.move.map { " \($0.address) \($0.index)" } ?? ""))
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
