/// A folder of `Sources/VikDB`, its sub-folders included, and what it may use.
package struct Layer {
    package let folder: String
    package let imports: Set<String>
    /// Layers whose types it may name.
    package let uses: Set<String>
    /// Types in those layers that are still off limits.
    package let avoids: Set<String>
    /// Whether it may use event loops and channels. Other layers import NIOCore only for its buffers.
    package let usesEventLoops: Bool
    /// Its line in the table below.
    let line: Int

    package init(
        _ folder: String, imports: Set<String>, uses: Set<String> = [], avoids: Set<String> = [],
        usesEventLoops: Bool = false, line: Int = #line
    ) {
        self.folder = folder
        self.imports = imports
        self.uses = uses
        self.avoids = avoids
        self.usesEventLoops = usesEventLoops
        self.line = line
    }
}

/// The layers of docs/architecture.md: the modules each may import, and the layers whose types it may use. An unused
/// permission is also a finding, which keeps the table accurate.
package struct LayerRules {
    let layers: [Layer]

    package init(_ layers: [Layer]) { self.layers = layers }

    package static let vikDB = LayerRules([
        Layer(
            "Platform",
            imports: ["CVikLinux", "Dispatch", "Glibc", "NIOCore", "VikWire", "DequeModule", "Synchronization"]),
        Layer("Time", imports: []),
        Layer("Sockets", imports: ["Glibc", "Logging", "NIOCore", "Synchronization"], usesEventLoops: true),
        Layer(
            "Security", imports: ["CVikOpenSSL", "Glibc", "NIOCore", "NIOSSL", "NIOTLS", "VikWire", "Synchronization"],
            // Uses Platform only to decode text files.
            uses: ["Platform"], avoids: ["FileSystem", "PosixFileSystem", "StoreIdentity"], usesEventLoops: true),
        Layer("Raft", imports: ["NIOCore", "VikWire", "DequeModule"], uses: ["Time"]),
        Layer("Log", imports: ["Glibc", "NIOCore", "VikWire", "Synchronization"], uses: ["Platform"]),
        Layer(
            "Engine", imports: ["CVikLinux", "Glibc", "NIOCore", "VikWire", "Atomics", "Synchronization"],
            uses: ["Platform"]),
        Layer(
            "Transport",
            imports: ["Glibc", "Logging", "NIOCore", "NIOPosix", "VikWire", "Synchronization"],
            // Uses Platform only for its threads.
            uses: ["Platform", "Sockets", "Security"], avoids: ["FileSystem", "PosixFileSystem", "StoreIdentity"],
            usesEventLoops: true),
        Layer(
            "Node", imports: ["Logging", "NIOCore", "VikWire", "DequeModule", "HeapModule", "Synchronization"],
            uses: ["Raft", "Log", "Engine", "Platform", "Time"]),
        Layer(
            "Restoration", imports: ["NIOCore", "VikWire"], uses: ["Platform", "Log", "Engine", "Node"]),
        Layer(
            "Archive", imports: ["NIOCore", "VikWire", "Synchronization"],
            uses: ["Platform", "Engine", "Node", "Restoration"]),
        Layer(
            "Inspection", imports: ["NIOCore", "VikWire"], uses: ["Platform", "Log", "Engine", "Node", "Restoration"]),
        Layer(
            "Gateway",
            imports: [
                "CVikDocuments", "Glibc", "Logging", "NIOCore", "NIOPosix", "NIOHTTP1", "VikWire", "Synchronization",
            ],
            // Uses Platform only to write log lines.
            uses: ["Node", "Sockets", "Security", "Platform", "Time"],
            avoids: [
                "NodeShell", "NodeInput", "NodeInbox", "RecoveredNode", "FileSystem", "PosixFileSystem",
                "StoreIdentity",
            ],
            usesEventLoops: true),
        // Uses Gateway for its JSON, its Base64 and its limits.
        Layer("Export", imports: ["NIOCore", "VikWire"], uses: ["Gateway"]),
        Layer(
            "Server", imports: ["Dispatch", "Glibc", "Logging", "NIOCore", "NIOPosix", "VikWire", "Synchronization"],
            uses: ["Platform", "Log", "Engine", "Security", "Transport", "Node", "Gateway", "Time"],
            usesEventLoops: true),
    ])

    private static let eventLoops: Set<String> = [
        "Channel", "ChannelHandler", "EventLoop", "EventLoopFuture", "NIODeadline",
    ]

    package func findings(in sources: [SwiftSource]) -> [Finding] {
        let folders = Dictionary(grouping: sources) { $0.layer }
        let known = Set(layers.map(\.folder))
        let strangers = folders.filter { !known.contains($0.key) }.map { folder, sources in
            Finding(path: sources[0].path, line: 1, message: "\(folder) is no layer: add it to \(Layer.table)")
        }
        let types = folders.mapValues { Set($0.flatMap(\.declarations).map(\.name)) }
        return strangers
            + layers.flatMap { layer in
                findings(of: layer, in: folders[layer.folder] ?? [], types: types) + circles(with: layer)
            }
    }

    private func findings(of layer: Layer, in sources: [SwiftSource], types: [String: Set<String>]) -> [Finding] {
        var findings: [Finding] = []
        var unusedImports = layer.imports
        var unusedLayers = layer.uses
        let own = types[layer.folder] ?? []
        for source in sources {
            for (module, line) in source.imports where unusedImports.remove(module) == nil {
                guard !layer.imports.contains(module) else { continue }
                findings.append(source.finding(line, "\(layer.folder) may not import \(module)"))
            }
            for (name, line) in source.names where !own.contains(name) {
                if layer.avoids.contains(name) || !layer.usesEventLoops && Self.eventLoops.contains(name) {
                    findings.append(source.finding(line, "\(layer.folder) may not use \(name)"))
                    continue
                }
                let owners = types.filter { $0.value.contains(name) }.keys
                if owners.isEmpty { continue }
                let allowed = layer.uses.intersection(owners)
                if allowed.isEmpty {
                    let owner = owners.sorted()[0]
                    findings.append(source.finding(line, "\(layer.folder) may not use \(name), which is \(owner)'s"))
                }
                unusedLayers.subtract(allowed)
            }
        }
        let unknown = layer.avoids.filter { name in !layer.uses.contains { types[$0]?.contains(name) == true } }
        return findings
            + unusedImports.map { layer.finding("may import \($0), and does not") }
            + unusedLayers.map { layer.finding("may use \($0), and does not") }
            + unknown.map { layer.finding("avoids \($0), which is in none of the layers that it uses") }
    }

    /// Reports a layer whose dependencies depend on it in turn, directly or indirectly.
    private func circles(with layer: Layer) -> [Finding] {
        let uses = Dictionary(uniqueKeysWithValues: layers.map { ($0.folder, $0.uses) })
        guard reachable(from: layer.folder, in: uses).contains(layer.folder) else { return [] }
        return [layer.finding("uses layers that use it")]
    }
}

extension Layer {
    fileprivate static let table = "Tests/VikLint/LayerRules.swift"

    fileprivate func finding(_ message: String) -> Finding {
        Finding(path: Self.table, line: line, message: "\(folder) \(message)")
    }
}

extension SwiftSource {
    /// The folder below `Sources/VikDB`, however deep the file is in it. The state machine extends the engine's types,
    /// so the two are one layer.
    var layer: String {
        guard folders.count > 2 else { return "" }
        return folders[2] == "StateMachine" ? "Engine" : String(folders[2])
    }

    func finding(_ line: Int, _ message: String) -> Finding { Finding(path: path, line: line, message: message) }
}

/// The nodes of a graph that are reachable from `start`; includes `start` only if it is in a cycle.
func reachable(from start: String, in edges: [String: Set<String>]) -> Set<String> {
    var reached: Set<String> = []
    var open = Array(edges[start] ?? [])
    while let next = open.popLast() {
        if reached.insert(next).inserted { open += edges[next] ?? [] }
    }
    return reached
}
