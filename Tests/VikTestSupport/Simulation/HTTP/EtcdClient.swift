import NIOCore
import VikDB
import VikWire

/// A client of etcd's routes, which checks each response against the committed log. Bound to its workload.
final class EtcdClient {
    private let number: Int
    private unowned let workload: HTTPWorkload
    private var writes = 0

    init(number: Int, _ workload: HTTPWorkload) {
        self.number = number
        self.workload = workload
    }

    /// Few, and shared with the native writers, so that they often change between a transaction's read and its write.
    private func anyKey() -> String { HTTPWriter.keys[Int(workload.draw(0...2))] }

    func next() {
        workload.after(0...120_000) { [self] in
            writes += 1
            let value = "e\(number)n\(writes)."
            switch workload.draw(0...9) {
            case 0, 1: range()
            case 2: delete(anyKey())
            case 3...5: put(anyKey(), value)
            default: nestedTransaction(value)
            }
        }
    }

    /// - Parameter check: gets the revision of a successful response, and returns the text that its body must end with.
    private func call(
        _ route: String, _ body: String, counting event: Coverage.Counter, _ check: @escaping (LogIndex) -> String
    ) {
        let (call, floor) = (HTTPCall("POST", "/v3/kv/" + route, body, level: .counters), workload.acknowledged)
        workload.call(call, at: workload.anyNode(), redirects: 0) { [self] response in
            defer { next() }
            guard let response else { return }
            guard response.status == 200, let revision = response.string("revision").flatMap({ LogIndex($0) }) else {
                if ![8, 12, 14].contains(response.number("code")) { workload.fail(call, response) }
                return
            }
            let expected = check(revision)
            let fields = response.body.drop { $0 != "}" }.dropFirst()
            if revision < floor || fields != expected + "}" { workload.fail(call, response, "instead of \(expected)") }
            workload.acknowledged = max(workload.acknowledged, revision)
            workload.simulation.coverage[event] += 1
        }
    }

    private func keyValue(_ key: String, at index: LogIndex) -> String? {
        workload.model.get(key, at: index).map { Self.keyValue(key.base64, $0.bytes, $0.version, $0.metadata) }
    }

    static func keyValue(_ key: String, _ value: [UInt8], _ version: LogIndex, _ metadata: KeyMetadata) -> String {
        var text = #"{"key":"\#(key)","create_revision":"\#(metadata.created)","mod_revision":"\#(version)""#
        text += #","version":"\#(metadata.writes)""#
        if case .withLease(let lease) = metadata.expiration { text += #","lease":"\#(Int64(bitPattern: lease))""# }
        return text + (value.isEmpty ? "}" : #","value":"\#(value.base64)"}"#)
    }

    private func requireValue(_ value: String, of key: String, at revision: LogIndex) {
        let stored = workload.model.get(key, at: revision)
        guard stored?.version != revision || stored?.bytes != Array(value.utf8) else { return }
        workload.simulation.fail("entry \(revision) does not put \(value) under \(key)")
    }

    private func put(_ key: String, _ value: String) {
        let body = #"{"key":"\#(key.base64)","value":"\#(value.base64)","prev_kv":true}"#
        call("put", body, counting: .etcdWrites) { [self] revision in
            requireValue(value, of: key, at: revision)
            return keyValue(key, at: revision - 1).map { #","prev_kv":\#($0)"# } ?? ""
        }
    }

    private func delete(_ key: String) {
        call("deleterange", #"{"key":"\#(key.base64)"}"#, counting: .etcdWrites) { [self] revision in
            workload.changes(at: revision).isEmpty ? "" : #","deleted":"1""#
        }
    }

    /// Records under one key whether another has changed since the client last looked.
    private func nestedTransaction(_ value: String) {
        let (compared, target) = (anyKey(), "w/etcd/\(number)")
        let seen = workload.model.newest.values[Array(compared.utf8)]?.version ?? 0
        func put(_ suffix: String) -> String {
            #"[{"request_put":{"key":"\#(target.base64)","value":"\#((value + suffix).base64)"}}]"#
        }
        let comparison = #"[{"key":"\#(compared.base64)","target":"MOD","mod_revision":"\#(seen)"}]"#
        let nested = #"{"compare":\#(comparison),"success":\#(put("same")),"failure":\#(put("other"))}"#
        call("txn", #"{"success":[{"request_txn":\#(nested)}]}"#, counting: .etcdNestedTransactions) {
            [self] revision in
            let isSame = workload.model.get(compared, at: revision - 1)?.version ?? 0 == seen
            requireValue(value + (isSame ? "same" : "other"), of: target, at: revision)
            let header = #""header":{"revision":"\#(revision)"}"#
            let inner =
                header + (isSame ? #","succeeded":true"# : "") + #","responses":[{"response_put":{\#(header)}}]"#
            return #","succeeded":true,"responses":[{"response_txn":{\#(inner)}}]"#
        }
    }

    private func range() {
        let (prefix, limit, isDescending) = (workload.pick("w/", "w/", "b/"), workload.pick(0, 3), workload.chance(30))
        let bounds = #""key":"\#(prefix.base64)","range_end":"\#((prefix + "~").base64)""#
        let body = #"{\#(bounds),"limit":\#(limit),"sort_order":\#(isDescending ? 2 : 0)}"#
        call("range", body, counting: .etcdRanges) { [self] revision in
            let keys = workload.model.range(from: prefix, to: prefix + "~", at: revision).map(\.key)
            guard !keys.isEmpty else { return "" }
            let items = (isDescending ? keys.reversed() : keys).prefix(limit == 0 ? .max : limit)
                .compactMap { keyValue($0, at: revision) }
            let more = items.count < keys.count ? #","more":true"# : ""
            return #","kvs":[\#(items.joined(separator: ","))]\#(more),"count":"\#(keys.count)""#
        }
    }
}

/// Follows a range that is not a prefix through `/v3/watch`, resuming after each header's revision as APISIX does.
/// Bound to its workload.
final class EtcdWatcher {
    private static let range = "w/0/1"..<"w/2"

    private unowned let workload: HTTPWorkload
    private var position: LogIndex = 0
    private var connection: SimulatedConnection?
    private var isStopped = false

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    private var simulation: Simulation { workload.simulation }

    func connect() {
        guard !isStopped else { return }
        let node = workload.anyNode()
        guard let connection = workload.connect(to: node), let process = node.process else { return reconnect() }
        self.connection = connection
        let bounds = #""key":"\#(Self.range.lowerBound.base64)","range_end":"\#(Self.range.upperBound.base64)""#
        let call = HTTPCall("POST", "/v3/watch", #"{"create_request":{\#(bounds),"start_revision":\#(position + 1)}}"#)
        var (parser, rest) = (ResponseParser(), [UInt8]())
        connection.send(call.encoded(for: node), isStream: true, workload.trouble(scale: 20_000, percent: 50)) {
            [self] bytes in
            guard let bytes else { return reconnect() }
            let searched = rest.count
            rest += parser.parse(bytes)
            guard parser.response?.status ?? 200 == 200 else { return reconnect() }
            guard let end = rest[searched...].lastIndex(of: UInt8(ascii: "\n")) else { return }
            for line in rest[..<end].split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false) {
                receive(String(decoding: line, as: UTF8.self), from: process)
            }
            rest.removeFirst(end + 1)
        }
        // A healthy stream may be silent, so a client cannot tell whether its node hangs.
        simulation.schedule(after: workload.draw(1_000_000...6_000_000)) { [self] in
            if self.connection === connection { reconnect() }
        }
    }

    private func reconnect() {
        connection.take()?.close()
        simulation.schedule(after: workload.draw(1_000...400_000)) { [self] in connect() }
    }

    private func receive(_ message: String, from process: SimulatedProcess) {
        guard !message.hasPrefix(#"{"error":{"code":14,"#) else { return }
        let start = String(decoding: message.utf8.prefix(240), as: UTF8.self)
        let revision = start.string("revision").flatMap { LogIndex($0) } ?? 0
        if let resume = start.string("compact_revision").flatMap({ LogIndex($0) }) {
            simulation.coverage[.etcdCompactions] += 1
            let isInLog =
                max(process.log.base.index, process.engine.installedIndex, process.engine.cutoffs.forgotten) <= revision
            let hasMetadata = workload.profile.firstLevel >= .counters
            if isInLog && hasMetadata && !workload.profile.fillsDisks || resume <= revision { fail(message) }
            // The client reads the state by other means.
            position = resume - 1
        } else if start.string("key") == nil {
            if !message.hasSuffix(#""created":true}}"#) || revision > position { fail(message) }
        } else {
            let expected = (position..<max(position, revision)).compactMap { events(at: $0 + 1) }
            if expected.count != 1 || !message.hasSuffix(#"},"events":[\#(expected[0])]}}"#) { fail(message) }
            simulation.coverage[.etcdEvents] += 1
            position = revision
        }
    }

    private func fail(_ message: String) {
        simulation.fail("after \(position) an etcd watcher gets \(message.prefix(400))")
    }

    private func events(at index: LogIndex) -> String? {
        let events = workload.changes(at: index).filter { Self.range.contains(String(buffer: $0.key)) }.map { change in
            let key = change.key.readableBytesView.base64
            guard let value = change.value, let metadata = change.metadata else {
                return #"{"type":"DELETE","kv":{"key":"\#(key)","mod_revision":"\#(index)"}}"#
            }
            return #"{"kv":\#(EtcdClient.keyValue(key, Array(value.readableBytesView), index, metadata))}"#
        }
        return events.isEmpty ? nil : events.joined(separator: ",")
    }

    /// Once the faults are over, the watcher must get every event.
    func finish() {
        let last = (0...simulation.oracle.committedIndex).last { events(at: $0) != nil } ?? 0
        if workload.level >= .counters,
            !simulation.run(within: 2 * Simulation.livenessBound, until: { position >= last })
        {
            simulation.fail("the etcd watcher stays at \(position), before entry \(last)")
        }
        isStopped = true
        connection.take()?.close()
    }
}
