import ArgumentParser

/// The value of `--clients`: one or more client counts, separated by commas.
struct ClientCounts: ExpressibleByArgument {
    let counts: [Int]

    init(_ counts: [Int]) {
        self.counts = counts
    }

    init?(argument: String) {
        let counts = argument.split(separator: ",", omittingEmptySubsequences: false).map { Int($0) }
        guard counts.allSatisfy({ $0 != nil }) else { return nil }
        self.init(counts.compactMap(\.self))
    }

    var defaultValueDescription: String { counts.map(String.init).joined(separator: ",") }
}
