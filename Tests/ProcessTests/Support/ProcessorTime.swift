import Glibc
import VikTestSupport

/// The user and system CPU time that a process has used.
func processorSeconds(of id: pid_t) -> Double {
    let fields = TextFile.read("/proc/\(id)/stat").split(separator: ")").last?.split(separator: " ") ?? []
    // Fields 14 and 15; splitting after the name dropped the first two.
    let ticks = fields.count > 12 ? (Double(fields[11]) ?? 0) + (Double(fields[12]) ?? 0) : 0
    return ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
}
