import NIOCore
import VikPlatform
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A client that uses every kind of write, with and without idempotency keys, and checks each response against the
/// committed log. Bound to its workload.
final class HTTPWriter {
    /// A write, and what its client has been told.
    private final class Write {
        var request: HTTPCall
        /// The start of the value that it puts, which no other write has; nil if it puts none.
        let tag: String?
        var isIdempotent = false
        var isAcknowledged = false
        /// Whether any attempt ended with something other than `not_applied`.
        var mayHaveApplied = false
        var hasLateAttempt = false
        /// Such a write runs beside its client's sequence, and each attempt may travel in a group.
        var isInBurst = false

        init(_ request: HTTPCall, tag: String?) {
            self.request = request
            self.tag = tag
        }
    }

    struct Slot {
        let id: UInt64
        var number: UInt64 = 0
    }

    static let keys = (0..<24).map { "w/\($0 % 3)/\($0)" }
    /// In microseconds; well within the time for which idempotency keys are remembered.
    private static let retryTime: UInt64 = 4_000_000

    private let number: Int
    private unowned let workload: HTTPWorkload
    private var writes: [Write] = []
    private var slot: Slot?

    init(number: Int, _ workload: HTTPWorkload) {
        self.number = number
        self.workload = workload
    }

    private var simulation: Simulation { workload.simulation }
    private func anyKey() -> String { Self.keys.randomElement(using: &simulation.random)! }

    func next() {
        workload.after(0...120_000) { [self] in
            if workload.profile.groupsWrites, workload.chance(25) { sendBurst() }
            let tag = "c\(number)n\(writes.count)"
            let write = makeWrite(tag)
            writes.append(write)
            guard !workload.chance(4) else { return reuseKey(tag) }
            if workload.chance(50) {
                write.request = write.request.withKey(workload.chance(40) ? tag : nextSlotKey())
                write.isIdempotent = true
            }
            attempt(write, since: simulation.now)
            if write.isIdempotent, workload.chance(15) { sendLate(write) }
        }
    }

    private func sendBurst() {
        for _ in 0..<workload.draw(1...workload.pick(4, 24)) {
            let tag = "c\(number)n\(writes.count)"
            let write = makeSmallWrite(tag)
            let slot = ModelSlot(simulation.random.next(), number: 1, tail: simulation.random.next())
            write.request = write.request.withKey(workload.pick(tag, slot.text))
            write.isIdempotent = true
            write.isInBurst = true
            writes.append(write)
            attempt(write, since: simulation.now)
        }
    }

    private func makeSmallWrite(_ tag: String) -> Write {
        let key = anyKey().base64
        let path = "/kv/" + key.replacing("/", with: "_")
        let value = (tag + ".").base64
        guard !workload.chance(15) else { return Write(HTTPCall("DELETE", path), tag: nil) }
        guard !workload.chance(20) else {
            let body = #"{"then":[{"op":"put","key":"\#(key)","value":"\#(value)","ttl":2}]}"#
            return Write(HTTPCall("POST", "/kv/txn", body), tag: tag)
        }
        var call = HTTPCall("PUT", path, #"{"value":"\#(value)"}"#)
        if workload.chance(30) { call.headers = [workload.pick("If-Match: *", "If-None-Match: *")] }
        return Write(call, tag: tag)
    }

    private func send(_ write: Write, _ done: @escaping (SimulatedResponse?) -> Void) {
        if write.isInBurst, workload.chance(85) { return workload.grouper.send(write.request, done) }
        workload.call(write.request, at: workload.anyNode(), done)
    }

    private func next(after write: Write) {
        if !write.isInBurst { next() }
    }

    /// Now and then this process becomes a clone of another, with the same slot and number.
    private func nextSlotKey() -> String {
        var next = (workload.chance(5) ? workload.lastSlot : slot) ?? Slot(id: simulation.random.next())
        next.number += 1
        slot = next
        workload.lastSlot = next
        return ModelSlot(next.id, number: next.number, tail: simulation.random.next()).text
    }

    /// Delivers an attempt as a frozen node or a proxy would, when the client has gone on to other writes.
    private func sendLate(_ write: Write) {
        workload.after(100_000...2_000_000) { [self] in
            write.hasLateAttempt = true
            workload.call(write.request, at: workload.anyNode()) { [self] response in
                if response?.status == 410 { simulation.coverage[.lateAttempts] += 1 }
            }
        }
    }

    private func makeWrite(_ tag: String) -> Write {
        let padding = workload.chance(10) ? workload.profile.maxValueBytes : 40
        let value = tag + String(repeating: ".", count: Int(workload.draw(1...UInt64(padding))))
        let key = anyKey()
        let forward = "forward=\(workload.chance(60))"
        let ttl = "\(workload.pick(1, 2, 3, 3_600))"
        switch workload.draw(0...10) {
        case 0, 1: return Write(HTTPCall("PUT", "/raw/\(key)?\(forward)", value), tag: tag)
        case 2, 3:
            return Write(HTTPCall("PUT", "/raw/\(key)?ttl=\(ttl)&\(forward)", value), tag: tag)
        case 4:
            var call = HTTPCall("PUT", "/kv/\(key.base64)?\(forward)", #"{"value":"\#(value.base64)"}"#)
            if workload.chance(50) { call.headers = [workload.pick("If-Match: *", "If-None-Match: *")] }
            return Write(call, tag: tag)
        case 5: return Write(HTTPCall("DELETE", "/raw/\(key)?\(forward)"), tag: nil)
        case 6:
            let body = #"{"keys":["\#(anyKey().base64)","\#(key.base64)"],"values":["","\#(value.base64)"]}"#
            return Write(HTTPCall("POST", "/kv/batch?\(forward)", body), tag: tag)
        case 7:
            let body = """
                {"if":[{"key":"\(key.base64)","target":"exists","value":true}],\
                "then":[{"op":"delete_range","prefix":"\(anyKey().base64)"},\
                {"op":"put","key":"\(key.base64)","value":"\(value.base64)"}],\
                "else":[{"op":"put","key":"\(key.base64)","value":"\(value.base64)","previous":true}]}
                """
            return Write(HTTPCall("POST", "/kv/txn?\(forward)", body), tag: tag)
        case 8:
            return Write(HTTPCall("POST", "/lease", #"{"ttl":\#(workload.pick(1, 2))}"#), tag: nil)
        default:
            let target = "/kv/range?prefix=\(key.prefix(4))&limit=\(workload.pick(1, 2, 100))&\(forward)"
            return Write(HTTPCall("DELETE", target), tag: nil)
        }
    }

    private func attempt(_ write: Write, since: UInt64) {
        let floor = workload.acknowledged
        send(write) { [self] response in
            let isDecided = response?.status == 200 || response?.status == 412
            if response?.string("outcome") != "not_applied" { write.mayHaveApplied = true }
            let isSuperseded = response?.string("code") == "idempotency_key_superseded"
            if isSuperseded { slot = nil }
            let mayRetry = write.isIdempotent && !isSuperseded && simulation.now < since + Self.retryTime
            guard isDecided, let response else {
                guard mayRetry, write.mayHaveApplied else { return next(after: write) }
                return workload.after(1_000...100_000) { [self] in attempt(write, since: since) }
            }
            if response.status == 200 { check(response, to: write, floor: floor) }
            guard mayRetry, workload.chance(50) else { return next(after: write) }
            workload.after(0...300_000) { [self] in replay(write, original: response) }
        }
    }

    private func check(_ response: SimulatedResponse, to write: Write, floor: LogIndex) {
        write.isAcknowledged = true
        let grant = response.leaseID.map { id in
            workload.model.leaseOutcomes.first { $0.value == .granted(id: id) }?.key ?? LogIndex(id.rawValue)
        }
        let version = response.index("version") ?? grant ?? 0
        workload.acknowledged = max(workload.acknowledged, version)
        let changes = workload.changes(at: version)
        if version <= floor, !response.body.contains("replayed") {
            workload.fail(write.request, response, "although entry \(floor) was acknowledged before")
        }
        if let tag = write.tag, !changes.contains(where: { Self.tag(of: $0) == tag }) {
            workload.fail(write.request, response, "but that entry does not put its value")
        }
        if write.request.target.hasPrefix("/kv/range"), response.number("deleted") != UInt64(changes.count) {
            workload.fail(write.request, response, "but that entry deletes \(changes.count) keys")
        }
    }

    private func replay(_ write: Write, original: SimulatedResponse) {
        send(write) { [self] response in
            defer { next(after: write) }
            guard let response, response.status == 200 || response.status == 412 || response.status == 422 else {
                return
            }
            simulation.coverage[.httpReplays] += 1
            let marker = #","replayed":true}"# + "\n"
            // A replay omits what the transaction read, which is always a missing key.
            let body = original.body.replacing(
                #""value":null,"version":0,"created":0,"writes":0"#, with: #""omitted":true"#)
            let expected = body.hasSuffix(marker) ? body : body.dropLast("}\n".count) + marker
            if response.status != original.status || response.body != expected {
                workload.fail(write.request, response, "as the replay of \(original.body)")
            }
        }
    }

    /// Sends two different transactions with one key, whose encodings have the same length and CRC-32.
    private func reuseKey(_ key: String) {
        let name = Array("x/\(key)".utf8)
        let deletion = Transaction(then: [.deleteRange(start: name, end: name + [1], limit: nil)])
        let value = Self.value(colliding: deletion, forKey: name)
        let bodies = [
            #"{"then":[{"op":"put","key":"\#(name.base64)","value":"\#(value.base64)"}]}"#,
            #"{"then":[{"op":"delete_range","start_key":"\#(name.base64)","end_key":"\#((name + [1]).base64)"}]}"#,
        ]
        let calls = bodies.shuffled(using: &simulation.random).map {
            HTTPCall("POST", "/kv/txn?forward=true", $0).withKey(key)
        }
        workload.call(calls[0], at: workload.anyNode()) { [self] first in
            guard first?.status == 200 else { return next() }
            workload.call(calls[1], at: workload.anyNode()) { [self] second in
                if second?.status == 200 { workload.fail(calls[1], second, "with the key of another request") }
                if second?.status == 422 { simulation.coverage[.httpCollisions] += 1 }
                next()
            }
        }
    }

    /// A CRC is linear, so the last four bytes of the value can give it any result.
    private static func value(colliding other: Transaction, forKey key: [UInt8]) -> [UInt8] {
        func value(_ tail: UInt32) -> [UInt8] {
            [UInt8](repeating: 0, count: key.count - 1) + withUnsafeBytes(of: tail) { Array($0) }
        }
        func checksum(_ transaction: Transaction) -> UInt64 { IdempotencyKey([1], for: transaction.encoded()).checksum }
        func difference(_ tail: UInt32) -> UInt64 {
            checksum(Transaction(then: [.put(key: key, value: value(tail))])) ^ checksum(other)
        }
        var basis: [(effect: UInt64, tail: UInt32)] = []
        func reduce(_ vector: (effect: UInt64, tail: UInt32)) -> (effect: UInt64, tail: UInt32) {
            basis.reduce(vector) { $0.effect ^ $1.effect < $0.effect ? ($0.effect ^ $1.effect, $0.tail ^ $1.tail) : $0 }
        }
        for bit in 0..<32 { basis.append(reduce((difference(1 << bit) ^ difference(0), 1 << bit))) }
        let tail = reduce((difference(0), 0)).tail
        precondition(difference(tail) == 0, "the checksums collide")
        return value(tail)
    }

    /// No write took effect twice, and none whose client was told that it never would.
    func checkOutcomes() {
        var counts: [String: Int] = [:]
        for index in 0...simulation.oracle.committedIndex {
            for case let tag? in workload.changes(at: index).map(Self.tag) { counts[tag, default: 0] += 1 }
        }
        for write in writes {
            guard let tag = write.tag, case let count = counts[tag] ?? 0 else { continue }
            if count > (write.mayHaveApplied || write.hasLateAttempt ? 1 : 0) || write.isAcknowledged && count == 0 {
                simulation.fail("\(write.request.brief) took effect \(count) times, contrary to its responses")
            }
        }
    }

    private static func tag(of change: Change) -> String? {
        change.value.map { SimulatedValue.name(Array($0.readableBytesView.prefix(16))) }
    }
}

/// A client that writes many keys at a time, and then deletes them by range or lets them expire together.
final class BulkWriter {
    /// How the keys of a round end. Those that do not expire soon are deleted.
    private enum Fate {
        case none, expiry, longTTL, leases
    }

    private unowned let workload: HTTPWorkload
    private var round = 0

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    static func key(_ number: Int) -> String { "b/\(10_000 + number)" }

    func next() {
        round += 1
        if workload.profile.outrunsExpiry, round <= 2 { return write(from: 0, .expiry) }
        // Few runs have many keys, and only those make expiry fall behind.
        let isBacklog = round == 1 && workload.profile.bulkKeys > 1_000
        let fate: Fate = isBacklog ? .expiry : workload.pick(.expiry, .expiry, .leases, .longTTL, .none)
        workload.after(0...400_000) { [self] in write(from: 0, fate) }
    }

    private func write(from first: Int, _ fate: Fate) {
        guard first < workload.profile.bulkKeys else {
            // The keys' TTL is 1 s, and expiry is overdue once it is 0.5 s late.
            let pause: ClosedRange<UInt64> =
                workload.profile.outrunsExpiry ? 1_700_000...1_700_000 : 200_000...2_000_000
            return workload.after(pause) { [self] in
                fate == .expiry || fate == .leases ? next() : delete()
            }
        }
        switch fate {
        case .none: write(from: first, fate, "")
        case .expiry: write(from: first, fate, #","ttl":1"#)
        case .longTTL: write(from: first, fate, #","ttl":3600"#)
        case .leases:
            workload.call(HTTPCall("POST", "/lease", #"{"ttl":1}"#), at: workload.anyNode()) {
                [self] in
                write(from: first, fate, $0?.leaseID.map { #","lease":\#($0)"# } ?? "")
            }
        }
    }

    /// - Parameter field: each put's `ttl` or `lease`, with its comma.
    private func write(from first: Int, _ fate: Fate, _ field: String) {
        let numbers = first..<min(first + 1_000, workload.profile.bulkKeys)
        let value = "r\(round)".base64
        let puts = numbers.map { #"{"op":"put","key":"\#(Self.key($0).base64)","value":"\#(value)"\#(field)}"# }
        let body = #"{"then":[\#(puts.joined(separator: ","))]}"#
        let call = HTTPCall("POST", "/kv/txn?forward=true", body)
        workload.call(call, at: workload.anyNode()) { [self] _ in
            workload.after(0...1_000) { [self] in write(from: numbers.upperBound, fate) }
        }
    }

    private func delete() {
        let call = HTTPCall("DELETE", "/kv/range?prefix=b/&limit=\(workload.pick(300, 1_000))&forward=true")
        workload.call(call, at: workload.anyNode()) { [self] response in
            guard response?.string("next") != nil else { return next() }
            workload.after(0...1_000) { [self] in delete() }
        }
    }
}
