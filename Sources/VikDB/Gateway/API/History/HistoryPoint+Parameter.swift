import VikService
import VikWire

extension HistoryPoint {
    /// - Throws: a 400 unless `text` is an index or a time.
    init(_ text: [UInt8], named name: String) throws(HTTPFailure) {
        let digits = String(decoding: text, as: UTF8.self)
        if let index = LogIndex(digits), String(index) == digits, index <= WireLimits.maxIndex {
            self = .index(index)
        } else if let time = HistoryPoint(time: text) {
            self = time
        } else {
            throw .malformed(
                "\"\(name)\" is not a point in history, expected a \"version\" or \"index\" from a response, or a time "
                    + "such as 2026-03-01T12:00:00Z")
        }
    }

    init(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        try self.init(parameter.value, named: parameter.name)
    }
}

extension RequestContext {
    /// A read waits for an index up to this far beyond the node's, which a few more writes may reach.
    private static var maxAwaitedEntries: Int { 1_000 }

    /// The options for reading these points, which wait for an index that the node has not applied yet.
    ///
    /// - Throws: the response if the cluster has no history yet.
    func readOptions(_ parameters: ReadParameters, at points: HistoryPoint?...) throws(HTTPFailure) -> ReadOptions {
        let applied = try require(.history).appliedIndex
        var options = readOptions(parameters)
        for case .index(let index)? in points {
            if index <= applied + Self.maxAwaitedEntries {
                options.minIndex = max(options.minIndex, index)
            } else {
                // This read sees every index that exists, however far behind the node is, and rejects any other.
                options.consistency = .linearizable
            }
        }
        return options
    }
}
