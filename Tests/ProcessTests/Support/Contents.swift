import Testing
import VikTestSupport
import VikWire

/// Writes known contents to a cluster, far more than its logs keep, and remembers them. Not thread-safe.
final class Filling {
    private let cluster: ClusterProcess
    private let valueBytes: Int
    private var random = SplitMix64(seed: 1)
    private var leader: HTTPClient?
    /// The expected keys and values, in Base64.
    private(set) var contents: [String: String] = [:]
    private(set) var writtenBytes = 0

    init(_ cluster: ClusterProcess, valueBytes: Int = 500) {
        self.cluster = cluster
        self.valueBytes = valueBytes
    }

    /// One batch: `count` keys with new values.
    func write(_ batch: Int, keys count: Int) throws {
        let pairs = (0..<count).map { (key: "fill\(batch)-\($0)".base64, value: newValue()) }
        let keys = pairs.map { "\"\($0.key)\"" }.joined(separator: ",")
        let values = pairs.map { "\"\($0.value)\"" }.joined(separator: ",")
        try send("POST", "/kv/batch", #"{"keys":[\#(keys)],"values":[\#(values)]}"#)
        for pair in pairs { contents[pair.key] = pair.value }
        writtenBytes += count * valueBytes
    }

    func delete(_ batch: Int, key number: Int) throws {
        let key = "fill\(batch)-\(number)"
        try send("DELETE", "/kv/\(key.pathKey)", nil)
        contents[key.base64] = nil
    }

    private func newValue() -> String {
        var text = ""
        while text.utf8.count < valueBytes { text += String(random.next(), radix: 36) }
        return String(text.prefix(valueBytes)).base64
    }

    /// Retries until acknowledged. No other client writes these keys, so applying a write twice is harmless.
    private func send(_ method: String, _ path: String, _ body: String?) throws {
        var last = "no answer"
        _ = try poll(everyMilliseconds: 5, for: "\(method) \(path) acknowledged: \(last)") {
            if leader == nil { leader = try cluster.waitForLeader().client() }
            let answer = try? leader!.request(method, path, body: body)
            if answer?.status == 200 { return true }
            last = answer?.text ?? "no answer"
            // 429 means that tables are being written; otherwise the leader may have changed.
            if answer?.status != 429 { leader = nil }
            return nil
        }
    }
}

extension ClusterProcess {
    /// Checks that all nodes have the same keys and values, including `contents`, at the same applied index. There must
    /// be no concurrent writes.
    ///
    /// - Parameters:
    ///   - contents: keys and values in Base64.
    ///   - prefix: only keys with this prefix are compared with `contents`.
    func expectEqual(_ contents: [String: String], only prefix: String = "") throws {
        let clients = nodes.map { $0.client() }
        var missing = contents
        var wrong = 0
        var path: String? = "/kv/range?limit=10000"
        while let target = path {
            let pages = try Self.readAtOneIndex(target, from: clients)
            let page = try pages[0].json()
            guard pages[0].status == 200, let items = page.items else {
                throw TimedOut(description: "\(nodes[0].nodeName) answered a range with \(pages[0].text)")
            }
            // Each page includes the applied index at which it was read.
            for (node, other) in zip(nodes, pages) where other.body != pages[0].body {
                let found = try other.json()
                Issue.record(
                    """
                    \(node.nodeName) at index \(found.index ?? 0) is not as \(nodes[0].nodeName) at index \(page.index ?? 0): \
                    \(found.items == items ? "the same" : "other") items of \(target)
                    """)
                return
            }
            for item in items where item.key.base64Decoded?.hasPrefix(prefix) == true {
                if missing.removeValue(forKey: item.key) != item.value { wrong += 1 }
            }
            path = page.more == true ? page.nextPath : nil
        }
        let hashes: [String] = try Self.readAtOneIndex("/cluster/state-hash", from: clients).map(\.text)
        #expect(hashes.allSatisfy { $0 == hashes[0] && $0.contains("\"hash\"") }, "\(hashes)")
        #expect(
            missing.isEmpty && wrong == 0, "\(missing.count) of \(contents.count) keys lost, \(wrong) not as written")
    }

    /// Each node's response. An election adds an entry even without writes, so responses that differ are read again if
    /// the first node's index has moved in the meantime.
    private static func readAtOneIndex(_ target: String, from clients: [HTTPClient]) throws -> [HTTPAnswer] {
        try poll(for: "\(target) answered at one index") { () throws -> [HTTPAnswer]? in
            let answers: [HTTPAnswer] = try clients.map { try Self.read(target, from: $0) }
            if answers.allSatisfy({ $0.body == answers[0].body }) { return answers }
            let indexBefore = try answers[0].json().index
            let indexAfter = try Self.read(target, from: clients[0]).json().index
            return indexAfter == indexBefore ? answers : nil
        }
    }

    /// Retries on 503, because a node may wait for its leader longer than `-request-wait` on a busy machine.
    private static func read(_ target: String, from client: HTTPClient) throws -> HTTPAnswer {
        try retryingUnavailable(target) { try client.request("GET", target) }
    }
}
