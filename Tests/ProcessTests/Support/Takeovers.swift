import VikTestSupport

/// Records how long writes were unavailable after each leader failure. Not thread-safe.
struct Takeovers {
    private(set) var seconds: [Double] = []

    /// Measures the time until one of `nodes` accepts a write.
    ///
    /// - Parameter value: the value to write to the key ``probe``.
    mutating func waitForWrite(at nodes: [NodeProcess], _ value: String) throws {
        let start = monotonicNanoseconds()
        let clients = nodes.map { $0.client(timeout: 2) }
        let body = #"{"value":"\#(value.base64)"}"#
        seconds.append(
            try poll(everyMilliseconds: 1, for: "an accepted write after the leader's end") {
                for client in clients {
                    let answer = try? client.request("PUT", "/kv/\(Self.probe.pathKey)", body: body)
                    if answer?.status == 200 { return secondsSince(start) }
                }
                return nil
            })
    }

    static let probe = "probe"

    var text: String {
        let sorted = seconds.sorted()
        return "\(sorted.count) times: median \(milliseconds(sorted[sorted.count / 2])) ms, "
            + "max \(milliseconds(sorted.last!)) ms"
    }
}
