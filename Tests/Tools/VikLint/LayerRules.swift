/// The limits on the node's modules that Package.swift cannot express: any module can import the system's libraries,
/// and a dependency may offer more than its user should have.
package struct LayerRules {
    /// For each folder below `Sources/VikDB`, the modules and types that it must not name.
    let forbidden: [String: Set<String>]

    package init(forbidding forbidden: [String: Set<String>]) { self.forbidden = forbidden }

    /// NIOCore has these as well as the buffers that all layers use.
    private static let eventLoops: Set<String> = [
        "Channel", "ChannelHandler", "EventLoop", "EventLoopFuture", "NIODeadline",
    ]
    private static let files: Set<String> = ["FileSystem", "PosixFileSystem", "LockedStore"]
    /// The simulator could not replace these.
    private static let system: Set<String> = ["Glibc", "Dispatch", "CVikLinux"]
    private static let threadsAndClocks: Set<String> = [
        "Synchronization", "Executor", "ThreadExecutor", "PosixThread", "MonotonicClock", "WallClock",
    ]
    /// It is too slow for the path of a request. Its essentials may read the files that a node starts from.
    private static let foundation: Set<String> = ["Foundation", "FoundationEssentials"]
    private static let readersOfFiles: [String] = ["Sources/VikDB/Platform/", "Sources/VikDB/Network/Security/"]

    package static let vikDB = LayerRules(forbidding: [
        "Platform": eventLoops,
        "Storage": eventLoops.union(["Dispatch"]),
        "Service": eventLoops.union(files).union(system),
        "Node": eventLoops.union(system),
        "Node/Raft": files.union(threadsAndClocks).union(["VikStorage", "VikService", "Logging"]),
        "StoreTools": eventLoops.union(system),
        "Network": files,
        "Transport": files,
        "Gateway": files,
        "Server": ["NIOHTTP1"],
    ])

    package func findings(in sources: [SwiftSource]) -> [Finding] {
        sources.flatMap { source in
            let limits = forbidden.filter { source.path.hasPrefix("Sources/VikDB/\($0.key)/") }
            let readsFiles: Bool = Self.readersOfFiles.contains(where: source.path.hasPrefix)
            return findings(in: source, of: readsFiles ? ["Foundation"] : Self.foundation, folder: source.layer)
                + limits.flatMap { findings(in: source, of: $0.value, folder: $0.key) }
        }
    }

    private func findings(in source: SwiftSource, of names: Set<String>, folder: String) -> [Finding] {
        names.compactMap { name in
            guard let line = source.imports[name] ?? source.names[name] else { return nil }
            return source.finding(line, "\(folder) may not use \(name)")
        }
    }
}

extension SwiftSource {
    /// The folder below `Sources/VikDB`, however deep the file is in it.
    var layer: String { folders.count > 2 ? String(folders[2]) : "" }

    func finding(_ line: Int, _ message: String) -> Finding { Finding(path: path, line: line, message: message) }
}
