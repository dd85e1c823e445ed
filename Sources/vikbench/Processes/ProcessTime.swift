import FoundationEssentials
import Glibc
import NIOCore

/// User and system time of another process, which Linux counts in hundredths of a second.
enum ProcessTime {
    /// Returns zero if the process has exited.
    static func used(by process: pid_t) -> TimeAmount {
        guard let text = try? String(contentsOf: URL(filePath: "/proc/\(process)/stat"), encoding: .utf8) else {
            return .zero
        }
        // Skip the program's name, which is in parentheses and may contain spaces.
        let fields = text[(text.lastIndex(of: ")") ?? text.startIndex)...].split(separator: " ")
        guard fields.count > 13, let user = Double(fields[12]), let system = Double(fields[13]) else { return .zero }
        return TimeAmount(seconds: (user + system) / Double(sysconf(Int32(_SC_CLK_TCK))))
    }
}
