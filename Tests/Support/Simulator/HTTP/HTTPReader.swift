import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A client that reads keys and ranges, and checks them against the model. Bound to its workload.
final class HTTPReader {
    private unowned let workload: HTTPWorkload

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    func next() {
        workload.after(0...60_000) { [self] in
            guard !workload.chance(10) else { return visitOtherRoute() }
            guard workload.chance(20) else {
                return get(
                    HTTPWriter.keys.randomElement(using: &workload.simulation.random)!, isRaw: workload.chance(50))
            }
            let limit = workload.pick(3, 1_000)
            let prefix = limit == 3 ? "w/" : workload.pick("w/", "b/")
            let mayUseHistory = workload.simulation.profile.engineOptions.history != nil && workload.chance(70)
            let query = "prefix=\(prefix)&limit=\(limit)" + (mayUseHistory ? "" : "&snapshot=true")
            page("/kv/range?" + query, of: prefix, at: workload.anyNode(), nil)
        }
    }

    /// Other clients' requests must not suffer from these, and their own responses are checked like all others.
    private func visitOtherRoute() {
        let key = HTTPWriter.keys[0].base64
        var calls = [
            HTTPCall("GET", "/lease/\(workload.model.newest.leases.keys.max() ?? 1)"),
            HTTPCall("GET", "/lease?limit=2"),
            HTTPCall("GET", "/kv/range?separator=/&limit=2"),
            HTTPCall("POST", "/kv/range", #"{"prefix":"\#("b/".base64)","order":"desc","limit":5}"#),
            HTTPCall("GET", "/kv/range?count_only=true&consistency=stale"),
            HTTPCall("POST", "/kv/txn", #"{"then":[{"op":"get","key":"\#(key)"}]}"#),
            HTTPCall("DELETE", "/kv/\(key)"),
        ]
        calls += ["/livez", "/readyz", "/cluster/status", "/cluster/state-hash"].map { HTTPCall("GET", $0) }
        if workload.simulation.profile.faults.contains(.handOver) { calls.append(HTTPCall("POST", "/cluster/leader")) }
        workload.call(calls.randomElement(using: &workload.simulation.random)!, at: workload.anyNode()) { [self] _ in
            next()
        }
    }

    /// - Parameter version: the version that the client's cache holds.
    private func get(_ key: String, isRaw: Bool, cached version: LogIndex? = nil) {
        let wait = version != nil && workload.chance(20) ? "?wait=1" : ""
        var call = HTTPCall("GET", (isRaw ? "/raw/\(key)" : "/kv/\(key.base64)") + wait)
        if let version { call.headers = [#"If-None-Match: "\#(version)""#] }
        let floor = workload.acknowledged
        workload.call(call, at: workload.anyNode()) { [self] response in
            guard let response, [200, 304, 404].contains(response.status) else { return next() }
            let committed = workload.simulation.oracle.committedIndex
            let index = isRaw ? response.header("Vik-Index").flatMap { LogIndex($0) } : response.index("index")
            // Without an index, the response must be right for one at which the read may have been served.
            let indexes = index.map { $0 >= floor ? [$0] : [] } ?? Array(floor...max(floor, committed))
            let values = indexes.lazy.map { [self] in workload.model.get(key, at: $0) }
            guard let value = values.first(where: { Self.isRight(response, isRaw: isRaw, $0, cached: version) }) else {
                return workload.fail(call, response, "after entry \(floor) was acknowledged: \(response.head)")
            }
            if response.status == 304, response.header("Vik-Expires-In") != nil {
                workload.simulation.coverage[.httpNotModified] += 1
            }
            guard version == nil, let value, workload.isIssuing else { return next() }
            get(key, isRaw: isRaw, cached: value.version)
        }
    }

    private static func isRight(
        _ response: SimulatedResponse, isRaw: Bool, _ value: StoredValue?, cached: LogIndex?
    ) -> Bool {
        guard let value else { return response.status == 404 }
        guard response.header("ETag") == #""\#(value.version)""# else { return false }
        if case .after(let left) = value.expiration {
            // A cache must either learn the new remaining time, or never have kept the old one.
            let seconds = response.header("Vik-Expires-In").flatMap { UInt64($0) } ?? .max
            guard (left.seconds...left.seconds + 1).contains(seconds),
                isRaw || response.header("Cache-Control") == "no-store"
            else { return false }
        }
        guard value.version != cached else { return response.status == 304 }
        return isRaw ? Array(response.body.utf8) == value.bytes : response.string("value") == value.bytes.base64
    }

    /// - Parameter before: the index of the first page, and the items so far.
    private func page(_ target: String, of prefix: String, at node: SimulatedNode, _ before: (LogIndex, [String])?) {
        let call = HTTPCall("GET", target)
        let floor = workload.acknowledged
        workload.call(call, at: node) { [self] response in
            guard let response, response.status == 200, let index = response.index("index") else { return next() }
            workload.simulation.coverage[.httpPages] += 1
            if target.contains("&pages=") { workload.simulation.coverage[.pagesFromHistory] += 1 }
            let listed = response.body.text(after: #""items":["#, upTo: "]") ?? ""
            let items = (before?.1 ?? []) + listed.utf8.split(separator: UInt8(ascii: "}")).compactMap { String($0) }
            if before.map({ $0.0 != index }) ?? (index < floor) {
                workload.fail(call, response, "from the wrong state")
            }
            if let path = response.string("next_path") {
                // Most clients read on. The others leave their pin behind.
                guard workload.isIssuing, workload.chance(95) else { return next() }
                if path.contains("&pin=") { return page(path, of: prefix, at: node, (index, items)) }
                // A node without history names no state.
                guard path.contains("&pages=\(index)&") else { return next() }
                return page(path, of: prefix, at: workload.anyNode(), (index, items))
            }
            let expected = workload.model.range(from: prefix, to: prefix + "~", at: index)
            func hasMetadata(_ item: String, of key: String) -> Bool {
                guard let stored = workload.model.get(key, at: index) else { return false }
                let json: String = stored.metadata.json
                guard target.contains("&pages="), let field = json.firstRange(of: #","expires_in":"#) else {
                    return item.hasSuffix(json)
                }
                // A page from history gives an expiring key its present lifetime, which a later put may have removed.
                let isRewritten: Bool = workload.model.get(key, at: .max)?.version != stored.version
                return item.contains(json[..<(isRewritten ? field.lowerBound : field.upperBound)])
            }
            guard items.count == expected.count,
                zip(items, expected).allSatisfy({
                    $0.string("key") == $1.key.base64 && $0.string("value") == $1.value.base64
                        && hasMetadata($0, of: $1.key)
                })
            else { return workload.fail(call, response, "but the state has \(expected.count) keys") }
            next()
        }
    }
}
