import CVikLinux
import Glibc
import NIOCore

/// The number of cores that this process may use, given its affinity and the quotas of its control groups.
package func usableCores() -> Int {
    let allowed = Int(vik_allowed_cores())
    return max(1, min(allowed > 0 ? allowed : .max, System.coreCount, cpuQuota(reading: smallFile) ?? .max))
}

/// The lowest CPU quota of this process's control group and its ancestors, rounded up to whole cores; nil if there is
/// none. NIO reads only that of the root, which misses systemd's `CPUQuota=`.
///
/// - Parameter contents: returns the text of a file; nil if it cannot be read.
package func cpuQuota(reading contents: (_ path: String) -> String?) -> Int? {
    func numbers(_ path: String) -> [Int?] {
        contents(path)?.split(whereSeparator: \.isWhitespace).map { Int($0) } ?? []
    }
    var quotas: [Int] = []
    for line in contents("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
        // A line is "id:controllers:path". Version 2 of cgroups names no controllers.
        let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("cpu") else { continue }
        let names = fields[2].split(separator: "/")
        for depth in 0...names.count {
            let group = (["/sys/fs/cgroup", fields[1]] + names[..<depth]).filter { !$0.isEmpty }.joined(separator: "/")
            let limit =
                fields[1].isEmpty
                ? numbers("\(group)/cpu.max")
                : numbers("\(group)/cpu.cfs_quota_us") + numbers("\(group)/cpu.cfs_period_us")
            guard limit.count == 2, let quota = limit[0], let period = limit[1], quota > 0, period > 0 else { continue }
            quotas.append((quota - 1) / period + 1)
        }
    }
    return quotas.min()
}

private func smallFile(_ path: String) -> String? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: 8 << 10)
    let count = read(descriptor, &bytes, bytes.count)
    return count < 0 ? nil : String(decoding: bytes[..<count], as: UTF8.self)
}

/// Names the calling thread, as shown by `top -H`. Uses /proc, because Swift's Glibc module lacks `pthread_setname_np`;
/// without /proc the thread keeps the name of the process. Linux allows 15 bytes.
package func nameThread(_ name: String) {
    let descriptor = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    _ = Array(name.utf8.prefix(15)).withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
    close(descriptor)
}
