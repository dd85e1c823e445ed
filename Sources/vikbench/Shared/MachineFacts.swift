import FoundationEssentials
import Glibc

/// The properties of the machine that affect the results.
struct MachineFacts: Sendable, Codable, Equatable {
    var processor: String
    var cores: Int
    var memoryBytes: Int
    /// The distribution, and the kernel's version.
    var system: String
    /// The type of the file system that holds the nodes' files, such as `ext4`; nil for external nodes.
    var fileSystem: String?

    enum CodingKeys: String, CodingKey {
        case processor, cores, system
        case memoryBytes = "memory_bytes"
        case fileSystem = "file_system"
    }

    /// - Parameter directory: where the nodes keep their files.
    init(filesIn directory: String?) {
        processor = Self.value(of: "model name", in: "/proc/cpuinfo", after: ":") ?? "unknown"
        cores = sysconf(Int32(_SC_NPROCESSORS_ONLN))
        memoryBytes = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        let name = Self.value(of: "PRETTY_NAME", in: "/etc/os-release", after: "=")
        let kernel = Self.text(of: "/proc/sys/kernel/osrelease")?.split(separator: "\n").first
        system = "\(name?.filter { $0 != "\"" } ?? "Linux"), kernel \(kernel ?? "unknown")"
        fileSystem = directory.flatMap(Self.fileSystem)
    }

    var summary: String {
        "\(processor), \(cores) \(cores == 1 ? "core" : "cores"), \(fileSystem.map { "\($0), " } ?? "")\(system)"
    }

    private static func value(of name: String, in file: String, after separator: Character) -> String? {
        let line = text(of: file)?.split(separator: "\n").first { $0.hasPrefix(name) }
        guard let line, let end = line.firstIndex(of: separator) else { return nil }
        return String(line[line.index(after: end)...].drop { $0 == " " })
    }

    /// The file system type of the longest mount point that contains `directory`.
    private static func fileSystem(of directory: String) -> String? {
        guard let resolved = realpath(directory, nil) else { return nil }
        defer { free(resolved) }
        let path = String(cString: resolved) + "/"
        // Device, mount point, type, options.
        let mounts = text(of: "/proc/self/mounts")?.split(separator: "\n").map { $0.split(separator: " ") } ?? []
        let match = mounts.filter { mount in
            mount.count > 2 && path.hasPrefix(mount[1] == "/" ? "/" : mount[1] + "/")
        }.enumerated().max { ($0.element[1].count, $0.offset) < ($1.element[1].count, $1.offset) }
        return match.map { String($0.element[2]) }
    }

    private static func text(of file: String) -> String? {
        try? String(contentsOf: URL(filePath: file), encoding: .utf8)
    }
}
