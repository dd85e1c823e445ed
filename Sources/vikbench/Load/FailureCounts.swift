/// The number of failed attempts by cause. In JSON it is an object with one number per cause.
package struct FailureCounts: Sendable {
    package private(set) var byCause: [String: Int] = [:]

    /// Causes can come from any server, so further ones are counted together.
    private static let maximumCauses: Int = 12

    package init() {}

    init(sumOf all: [FailureCounts]) {
        for (cause, count) in all.flatMap(\.sorted) { add(cause, count: count) }
    }

    var total: Int { byCause.values.reduce(0, +) }

    /// The most frequent first.
    var sorted: [(cause: String, count: Int)] {
        byCause.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map { ($0.key, $0.value) }
    }

    /// `1,200 failed attempts (connection refused: 1,136; 503 no_leader: 64)`.
    package var text: String {
        let causes = sorted.map { "\($0.cause): \(grouped($0.count))" }.joined(separator: "; ")
        return counted(total, "failed attempt") + (causes.isEmpty ? "" : " (\(causes))")
    }

    package mutating func add(_ cause: String, count: Int = 1) {
        let hasRoom = byCause[cause] != nil || byCause.count < Self.maximumCauses
        byCause[hasRoom ? cause : "other causes", default: 0] += count
    }
}

extension FailureCounts: Codable {
    package init(from decoder: any Decoder) throws {
        byCause = try [String: Int](from: decoder)
    }

    package func encode(to encoder: any Encoder) throws {
        try byCause.encode(to: encoder)
    }
}
