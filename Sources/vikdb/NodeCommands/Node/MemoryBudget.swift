import CVikLinux
import Dispatch
import Glibc
import Logging
import VikNetwork
import VikPlatform
import VikStorage

/// The memory that docs/benchmarking.md promises for a node's flags.
struct MemoryBudget: Sendable {
    /// For everything but memtables and caches.
    private static let otherBytes: Int = 64 << 20
    private static let checkInterval: DispatchTimeInterval = .seconds(1)
    /// Trimming locks each arena in turn, so it is repeated only after this much growth.
    private static let trimStepBytes: Int = 4 << 20

    private let bytes: Int

    init(_ options: EngineOptions) {
        bytes = options.allMemtablesBytes + options.blockCacheBytes + options.indexCacheBytes + Self.otherBytes
    }

    func warnIfAboveLimit(_ logger: Logger) {
        guard let limit = CgroupLimit.memory(reading: Self.contents), bytes > limit else { return }
        logger.warning(
            """
            this node may need \(bytes >> 20) MiB, but is killed at its cgroup's limit of \(limit >> 20) MiB: raise \
            that, or lower -memtable-max-size, -block-cache-size or -index-cache-size
            """)
    }

    /// glibc keeps freed pages in each of its arenas. Near the budget, this returns them to the kernel.
    func startTrimming() {
        // When the size of blocks changes, the whole cache can move to other arenas within one interval.
        let freed = DispatchSemaphore(value: 0)
        BlockBuffers.shared.onFree { freed.signal() }
        _ = DetachedThread.run {
            nameThread("memory")
            var lowest = 0
            while true {
                _ = freed.wait(timeout: .now() + Self.checkInterval)
                guard let used = Self.anonymousBytes else { continue }
                lowest = min(lowest, used)
                guard used > bytes - Self.otherBytes / 2, used > lowest + Self.trimStepBytes else { continue }
                malloc_trim(0)
                lowest = Self.anonymousBytes ?? used
            }
        }
    }

    private static var anonymousBytes: Int? {
        guard let pages = contents(of: "/proc/self/statm")?.split(separator: " "), pages.count > 2,
            let resident = Int(pages[1]), let shared = Int(pages[2])
        else { return nil }
        return (resident - shared) * Int(getpagesize())
    }

    private static func contents(of path: String) -> String? {
        (try? PrivateFile.readUnchecked(path, maxBytes: 16 << 10)).map { String(decoding: $0, as: UTF8.self) }
    }
}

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
