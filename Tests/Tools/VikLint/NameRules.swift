/// Types visible to other files, including test suites, must have names that are unique in the repository.
package struct NameRules {
    /// Names that two files may declare, and why.
    let exceptions: [String: String]

    package init(exceptions: [String: String]) { self.exceptions = exceptions }

    package static let repository = NameRules(exceptions: [
        "Program": "vikdb's main program, and the tests' paths of the programs that they start",
        "SimulatedNode": "the Raft core alone in RaftTests, the whole shell in the simulation",
    ])

    package func findings(in sources: [SwiftSource]) -> [Finding] {
        let places = Dictionary(
            grouping: sources.flatMap { source in source.declarations.map { (name: $0.name, source, $0.line) } },
            by: \.name)
        let duplicates = places.filter { $0.value.count > 1 && exceptions[$0.key] == nil }.map { name, places in
            places[1].1.finding(places[1].2, "there is another \(name) in \(places[0].1.path)")
        }
        let unused = exceptions.keys.filter { (places[$0]?.count ?? 0) < 2 }.map {
            Finding(
                path: "Tests/Tools/VikLint/NameRules.swift", line: 1,
                message: "there are no two \($0): remove it from the exceptions")
        }
        return duplicates + unused
    }
}
