import Foundation
import VikTestSupport

/// The user and system CPU time that a process has used.
func processorSeconds(of id: pid_t) -> Double {
    let fields = TextFile.read("/proc/\(id)/stat").split(separator: ")").last?.split(separator: " ") ?? []
    // Fields 14 and 15; splitting after the name dropped the first two.
    let ticks = fields.count > 12 ? (Double(fields[11]) ?? 0) + (Double(fields[12]) ?? 0) : 0
    return ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
}

/// How long `body` takes, less the time in which a thread of the process was ready to run and got no core. So the time
/// in which the process computes, blocks or is frozen counts, but not how busy the machine is.
func secondsWithoutCPUWait(of id: pid_t, _ body: () -> Void) -> Double {
    let start = monotonicNanoseconds()
    let before = secondsOnRunQueue(of: id)
    body()
    let waits = secondsOnRunQueue(of: id).map { thread, seconds in seconds - before[thread, default: 0] }
    return secondsSince(start) - (waits.max() ?? 0)
}

/// For each thread of a process, by its id. Empty if the kernel keeps no such statistics.
private func secondsOnRunQueue(of id: pid_t) -> [String: Double] {
    var seconds: [String: Double] = [:]
    for thread in (try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(id)/task")) ?? [] {
        let fields = TextFile.read("/proc/\(id)/task/\(thread)/schedstat").split(separator: " ")
        if fields.count > 1, let nanoseconds = Double(fields[1]) { seconds[thread] = nanoseconds / 1e9 }
    }
    return seconds
}
