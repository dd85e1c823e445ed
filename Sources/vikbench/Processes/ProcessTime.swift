import FoundationEssentials
import Glibc

/// User and system time of another process, which Linux counts in hundredths of a second.
enum ProcessTime {
    /// Returns 0 if the process has exited.
    static func microseconds(of process: pid_t) -> Double {
        guard let text = try? String(contentsOf: URL(filePath: "/proc/\(process)/stat"), encoding: .utf8) else {
            return 0
        }
        // Skip the program's name, which is in parentheses and may contain spaces.
        let fields = text[(text.lastIndex(of: ")") ?? text.startIndex)...].split(separator: " ")
        guard fields.count > 13, let user = Double(fields[12]), let system = Double(fields[13]) else { return 0 }
        return (user + system) / Double(sysconf(Int32(_SC_CLK_TCK))) * 1e6
    }
}
