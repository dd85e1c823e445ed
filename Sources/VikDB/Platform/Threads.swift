import CVikLinux
import Glibc
import NIOCore

/// The number of cores that this process may use, given its affinity and the quotas of its control groups.
package func usableCores() -> Int {
    var cores = System.coreCount
    let coresInAffinityMask = Int(vik_allowed_cores())
    if coresInAffinityMask > 0 { cores = min(cores, coresInAffinityMask) }
    if let quota = cpuQuota(reading: smallFile) { cores = min(cores, quota) }
    return max(1, cores)
}

/// The lowest CPU quota of this process's control group and its ancestors, rounded up to whole cores; nil if there is
/// none. NIO reads only that of the root, which misses systemd's `CPUQuota=`.
///
/// - Parameter contents: returns the text of a file; nil if it cannot be read.
package func cpuQuota(reading contents: (_ path: String) -> String?) -> Int? {
    guard let memberships = contents("/proc/self/cgroup") else { return nil }
    var quotas: [Int] = []
    for line in memberships.split(separator: "\n") {
        // A line is "id:controllers:path". Version 2 of cgroups names no controllers.
        let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3 else { continue }
        let controllers = fields[1]
        let isVersion2 = controllers.isEmpty
        guard isVersion2 || controllers.split(separator: ",").contains("cpu") else { continue }
        let root = isVersion2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controllers)"
        var groups = [root]
        for name in fields[2].split(separator: "/") { groups.append("\(groups[groups.count - 1])/\(name)") }
        quotas += groups.compactMap { cpuQuota(ofGroup: $0, isVersion2: isVersion2, reading: contents) }
    }
    return quotas.min()
}

/// The CPU quota in the directory of one control group, rounded up to whole cores; nil if it sets none.
private func cpuQuota(ofGroup directory: String, isVersion2: Bool, reading contents: (String) -> String?) -> Int? {
    let names = isVersion2 ? ["cpu.max"] : ["cpu.cfs_quota_us", "cpu.cfs_period_us"]
    let files = names.compactMap { contents("\(directory)/\($0)") }
    let words = files.flatMap { $0.split(whereSeparator: \.isWhitespace) }
    // A group without a quota has "max" in version 2, and -1 in version 1.
    guard words.count == 2, let quota = Int(words[0]), let period = Int(words[1]) else { return nil }
    guard quota > 0, period > 0 else { return nil }
    return (quota - 1) / period + 1
}

/// The first 8 KiB of a file, as text; nil if it cannot be read.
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
