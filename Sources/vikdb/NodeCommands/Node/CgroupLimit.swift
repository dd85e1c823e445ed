/// Finds the limits that a container or systemd sets, with either version of cgroups.
package enum CgroupLimit {
    /// The lowest limit of this process's group and its ancestors, in bytes.
    ///
    /// - Parameter read: returns the contents of a file, if it exists.
    package static func memory(reading read: (String) -> String?) -> Int? {
        let groups = read("/proc/self/cgroup")?.split(separator: "\n") ?? []
        let values = groups.flatMap(limitFiles).compactMap(read)
        return values.compactMap { Int($0.prefix(while: \.isNumber)) }.min()
    }

    private static func limitFiles(of line: Substring) -> [String] {
        let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3, ["", "memory"].contains(fields[1]) else { return [] }
        let isUnified = fields[1].isEmpty
        let root = isUnified ? "/sys/fs/cgroup/" : "/sys/fs/cgroup/memory/"
        let name = isUnified ? "memory.max" : "memory.limit_in_bytes"
        let folders = fields[2].split(separator: "/").map { "\($0)/" }
        return (0...folders.count).map { root + folders[..<$0].joined() + name }
    }
}
