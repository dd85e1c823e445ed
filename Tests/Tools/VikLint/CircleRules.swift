/// A dependency cycle among the files of one layer: each uses a type that the next declares, and the last uses a type
/// from the first. They can only be read, tested and changed together.
package struct AllowedCircle {
    let layer: String
    let files: Set<String>
    let reason: String
    let line: Int

    /// - Parameter files: names without `.swift`, separated by spaces; `Type` also covers each `Type+Topic.swift`.
    package init(_ layer: String, _ files: String, because reason: String, line: Int = #line) {
        self.layer = layer
        self.files = Set(files.split(separator: " ").map(String.init))
        self.reason = reason
        self.line = line
    }
}

/// Forbids dependency cycles of any length among a layer's files, except for the allowed ones. That list may only
/// shrink: a listed file that is no longer in a cycle is a finding.
package struct CircleRules {
    let allowed: [AllowedCircle]

    package init(allowed: [AllowedCircle]) { self.allowed = allowed }

    private static let list = "Tests/Tools/VikLint/AllowedCircles.swift"

    package func findings(in sources: [SwiftSource]) -> [Finding] {
        var findings: [Finding] = []
        // For each allowed cycle, the files that were not found in it.
        var missing = allowed.map(\.files)
        for (layer, sources) in Dictionary(grouping: sources, by: \.layer) {
            for needs in Self.circles(in: sources) {
                let circle = Set(needs.keys)
                var unexpected = circle
                if let match = allowed.indices.first(where: {
                    allowed[$0].layer == layer && !missing[$0].isDisjoint(with: circle)
                }) {
                    unexpected.subtract(allowed[match].files)
                    missing[match].subtract(circle)
                }
                guard let file = unexpected.min(), let source = sources.first(where: { $0.subject == file }) else {
                    continue
                }
                let edges = needs.map { "\($0.key): \($0.value.sorted().joined(separator: " "))" }.sorted()
                let message = "\(file) and files that it needs need it: \(edges.joined(separator: "; "))"
                findings.append(source.finding(1, message))
            }
        }
        for (circle, files) in zip(allowed, missing) {
            for file in files {
                let message = "\(file) of \(circle.layer) is not on this circle any more: remove it here"
                findings.append(Finding(path: Self.list, line: circle.line, message: message))
            }
        }
        return findings
    }

    /// The sets of files that all depend on each other, directly or not, with each file's dependencies in its set.
    private static func circles(in sources: [SwiftSource]) -> [[String: Set<String>]] {
        var owners: [String: String] = [:]
        for source in sources {
            for declaration in source.declarations { owners[declaration.name] = source.subject }
        }
        var needs: [String: Set<String>] = [:]
        for source in sources {
            let needed = Set(source.names.keys.compactMap { owners[$0] }).subtracting([source.subject])
            needs[source.subject, default: []].formUnion(needed)
        }
        let reached = Dictionary(uniqueKeysWithValues: needs.keys.map { ($0, reachable(from: $0, in: needs)) })
        let circles = reached.filter { $0.value.contains($0.key) }.map { file, others in
            others.filter { reached[$0]!.contains(file) }
        }
        return Set(circles).map { circle in
            Dictionary(uniqueKeysWithValues: circle.map { ($0, needs[$0]!.intersection(circle)) })
        }
    }
}

/// The nodes of a graph that are reachable from `start`; includes `start` only if it is in a cycle.
private func reachable(from start: String, in edges: [String: Set<String>]) -> Set<String> {
    var reached: Set<String> = []
    var open = Array(edges[start] ?? [])
    while let next = open.popLast() {
        if reached.insert(next).inserted { open += edges[next] ?? [] }
    }
    return reached
}
