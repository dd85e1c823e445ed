import VikClient

/// Counts keys, and remembers the first few for a message.
struct KeyTally {
    private static let maxNamed: Int = 10

    private(set) var count: Int = 0
    private(set) var first: [VikBytes] = []

    mutating func add(_ key: VikBytes) {
        count += 1
        if first.count < Self.maxNamed { first.append(key) }
    }

    /// Such as "a, b and 5 more".
    func names(in encoding: KeyEncoding = .text) -> String {
        let rest: String = count > first.count ? " and \(count - first.count) more" : ""
        return first.map { encoding.text(of: $0.data) }.joined(separator: ", ") + rest
    }
}
