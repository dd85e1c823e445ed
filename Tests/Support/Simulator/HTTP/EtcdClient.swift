import NIOCore
import VikPlatform
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A client of etcd's routes, which checks each response against the committed log. Bound to its workload.
final class EtcdClient {
    private let number: Int
    private unowned let workload: HTTPWorkload
    private var writes = 0
    /// The level for which a response is being checked.
    private var level = Level.newest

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
            case 3, 4: put(anyKey(), value)
            case 5 where workload.profile.firstLevel >= .safeDefaults: compareVersion(of: anyKey(), thenPut: value)
            default: nestedTransaction(value)
            }
        }
    }

    /// - Parameter check: gets the revision of a successful response, and returns the text that its body must end with.
    private func call(
        _ route: String, _ body: String, counting event: Coverage.Counter, _ check: @escaping (LogIndex) -> String
    ) {
        let call = HTTPCall("POST", "/v3/kv/" + route, body)
        let floor = workload.acknowledged
        workload.call(call, at: workload.anyNode(), redirects: 0) { [self] response in
            defer { next() }
            guard let response else { return }
            guard response.status == 200, let revision = response.string("revision").flatMap({ LogIndex($0) }) else {
                if ![8, 12, 14].contains(response.number("code")) { workload.fail(call, response) }
                return
            }
            let expected = workload.possibleLevels.map { level in
                self.level = level
                return check(revision) + "}"
            }
            let fields = response.body.drop { $0 != "}" }.dropFirst()
            if revision < floor || !expected.contains(String(fields)) {
                workload.fail(call, response, "instead of \(expected)")
            }
            workload.acknowledged = max(workload.acknowledged, revision)
            workload.simulation.coverage[event] += 1
        }
    }

    private func keyValue(_ key: String, at index: LogIndex) -> String? {
        workload.model.get(key, at: index).map { Self.keyValue(key.base64, $0.bytes, $0.version, $0.metadata, level) }
    }

    static func keyValue(_ key: String, _ value: [UInt8], _ version: LogIndex, _ metadata: KeyMetadata, _ level: Level)
        -> String
    {
        var text = #"{"key":"\#(key)","create_revision":"\#(metadata.created)","mod_revision":"\#(version)""#
        text += #","version":"\#(level >= .safeDefaults ? metadata.etcdVersion : metadata.writes)""#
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

    /// A comparison of `version` must fail after any put, also after a native one. As in etcd, it may hold again if the
    /// key was deleted.
    private func compareVersion(of key: String, thenPut value: String) {
        let readAt = workload.acknowledged
        guard let seen = workload.model.get(key, at: readAt) else { return put(key, value) }
        let comparison = #"{"key":"\#(key.base64)","target":"VERSION","version":"\#(seen.etcdVersion)"}"#
        let put = #"{"request_put":{"key":"\#(key.base64)","value":"\#(value.base64)"}}"#
        call("txn", #"{"compare":[\#(comparison)],"success":[\#(put)]}"#, counting: .etcdWrites) { [self] revision in
            let current = workload.model.get(key, at: revision - 1)
            guard current?.etcdVersion == seen.etcdVersion else { return "" }
            let wasDeleted = (readAt..<revision).contains { index in
                workload.changes(at: index).contains { String(buffer: $0.key) == key && $0.value == nil }
                    || workload.model.get(key, at: index) == nil
            }
            if current?.version != seen.version, !wasDeleted {
                workload.simulation.fail("\(key) has etcd's version \(seen.etcdVersion) again at entry \(revision)")
            }
            return #","succeeded":true,"responses":[{"response_put":{"header":{"revision":"\#(revision)"}}}]"#
        }
    }

    /// Records under one key whether another has changed since the client last looked.
    private func nestedTransaction(_ value: String) {
        let compared = anyKey()
        let target = "w/etcd/\(number)"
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
        let prefix = workload.pick("w/", "w/", "b/")
        let limit = workload.pick(0, 3)
        let isDescending = workload.chance(30)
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
