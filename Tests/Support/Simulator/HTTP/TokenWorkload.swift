import VikPlatform
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// An operator who keeps changing tokens and the mode, and clients who use current, outdated and no tokens at any node
/// (invariant 44). Bound to its workload.
final class TokenWorkload {
    private final class Watch {
        let token: String?
        let prefix: String
        let connection: SimulatedConnection
        var isOpen = false
        /// The position that it resumes from, and the last entry that was acknowledged before.
        var resumption: (position: LogIndex, floor: LogIndex)?

        init(_ token: String?, _ prefix: String, _ connection: SimulatedConnection) {
            self.token = token
            self.prefix = prefix
            self.connection = connection
        }
    }

    static let root = "root.0123456789abcdefghijklmnopqrstuvwxyz"
    private static let names = ["red", "green"]
    private static let prefixes = ["a/", "b/"]

    private unowned let workload: HTTPWorkload
    private var simulation: Simulation { workload.simulation }
    private let admin: String
    /// Every token that the operator has been given.
    private var issued: [String] = []
    /// The token of each write, by its value.
    private var writers: [String: String?] = [:]
    private var leases: [LeaseID] = []
    private var watches: [Int: Watch] = [:]

    init?(_ workload: HTTPWorkload) {
        self.workload = workload
        let isClosed = workload.model.newest.access.mode == .enforce
        if isClosed != workload.profile.hasRootToken {
            workload.simulation.fail("the cluster starts in the wrong mode")
        }
        if isClosed { workload.simulation.coverage[.closedFoundings] += 1 }
        var admin: String?
        // The network may lose a forwarded request or its reply, and then the name may be taken.
        for attempt in 0..<5 where admin == nil {
            var create = HTTPCall("POST", "/auth/tokens", #"{"name":"admin\#(attempt)","allow":["admin"]}"#)
            create.mayBreak = false
            admin = workload.callNow(create.withToken(isClosed ? Self.root : nil), at: workload.anyNode())?.string(
                "token")
        }
        guard let admin else { return nil }
        self.admin = admin
        // Two operators, so that revocations also share a batch.
        for _ in 0..<2 { operate() }
        for _ in 0..<8 { request() }
        for number in 0..<4 { watch(number) }
    }

    // MARK: The operator

    private func operate() {
        workload.after(0...workload.pick(2_000, 250_000)) { [self] in
            let call = nextChange().withToken(admin)
            workload.call(call, at: workload.anyNode()) { [self] response in
                defer { operate() }
                if response?.status == 401 || response?.status == 403 { workload.fail(call, response) }
                guard let response, response.status == 200 else { return }
                workload.acknowledged = max(workload.acknowledged, response.index("version") ?? 0)
                if let token = response.string("token") {
                    issued.append(token)
                } else {
                    simulation.coverage[.revocations] += 1
                }
            }
        }
    }

    private func nextChange() -> HTTPCall {
        let name = Self.names.randomElement(using: &simulation.random)!
        let rights = Self.prefixes.flatMap { ["read:" + $0, "write:" + $0] }.filter { _ in workload.chance(75) }
        let path = "/auth/tokens/" + name
        let access = workload.model.newest.access
        if workload.chance(access.mode == .enforce ? 8 : 50) {
            return HTTPCall(
                "PUT", "/auth/mode",
                #"{"mode":"\#(access.mode == .enforce ? workload.pick("off", "observe") : "enforce")"}"#)
        }
        guard access.tokens[name] != nil else {
            return HTTPCall("POST", "/auth/tokens", #"{"name":"\#(name)","allow":\#(rights)}"#)
        }
        return workload.pick(
            HTTPCall("PUT", path, #"{"allow":\#(rights)}"#), HTTPCall("DELETE", path),
            HTTPCall("POST", path + "/rotation"), HTTPCall("POST", path + "/rotation"),
            HTTPCall("POST", path + "/rotation/finish"), HTTPCall("DELETE", path + "/rotation"))
    }

    // MARK: Clients

    private func anyToken() -> String? {
        workload.chance(10) ? nil : issued.suffix(3).randomElement(using: &simulation.random)
    }

    private func request() {
        workload.after(0...30_000) { [self] in
            let token = anyToken()
            let prefix = Self.prefixes.randomElement(using: &simulation.random)!
            switch workload.draw(0...9) {
            case 0..<5: write(prefix + "\(workload.draw(0...3))", token)
            case 5..<9: read(prefix, token)
            default: useLease(token)
            }
        }
    }

    private func write(_ key: String, _ token: String?) {
        let value = "\(writers.count)"
        writers[value] = token
        if workload.profile.groupsWrites, workload.chance(60) { return write(key, value, inGroupWith: token) }
        let lease = workload.chance(15) ? leases.last.map { "?lease=\($0)" } : nil
        var call = HTTPCall("PUT", "/raw/" + key + (lease ?? ""), value).withToken(token)
        if workload.chance(30) { call = call.withKey(value) }
        let floor = workload.acknowledged
        workload.call(call, at: workload.anyNode()) { [self] response in
            if lease == nil { checkDenial(response, to: call, since: floor) { $0.allows(token, toWrite: true, key) } }
            request()
        }
    }

    private func write(_ key: String, _ value: String, inGroupWith token: String?) {
        let path = "/kv/" + key.base64.replacing("/", with: "_")
        let call = HTTPCall("PUT", path, #"{"value":"\#(value.base64)"}"#).withToken(token).withKey(value)
        let floor = workload.acknowledged
        workload.grouper.send(call) { [self] response in
            checkDenial(response, to: call, since: floor) { $0.allows(token, toWrite: true, key) }
            request()
        }
    }

    private func read(_ prefix: String, _ token: String?) {
        let consistency = "consistency=" + workload.pick("linearizable", "stale")
        let target = workload.pick(
            "/kv/\((prefix + "0").base64.replacing("/", with: "%2F"))?", "/kv/range?prefix=\(prefix)&")
        let call = HTTPCall("GET", target + consistency).withToken(token)
        let floor = workload.acknowledged
        workload.call(call, at: workload.anyNode()) { [self] response in
            checkDenial(response, to: call, since: floor) { $0.allows(token, toWrite: false, prefix) }
            if response?.status == 200, let index = response?.index("index") {
                checkRead(of: prefix, at: index, token)
            }
            request()
        }
    }

    /// The model checks what becomes of each lease.
    private func useLease(_ token: String?) {
        let lease = leases.suffix(3).randomElement(using: &simulation.random) ?? 1
        let call = workload.pick(
            HTTPCall("POST", "/lease", #"{"ttl":2}"#), HTTPCall("POST", "/lease/renew", #"{"ids":[\#(lease)]}"#),
            HTTPCall("DELETE", "/lease/\(lease)"))
        workload.call(call.withToken(token), at: workload.anyNode()) { [self] response in
            if response?.status == 403 { simulation.coverage[.forbiddenLeases] += 1 }
            if response?.status == 200, let id = response?.leaseID { leases.append(id) }
            request()
        }
    }

    private func watch(_ number: Int) {
        workload.after(0...200_000) { [self] in
            let node = workload.anyNode()
            guard let connection = workload.connect(to: node) else { return watch(number) }
            // Nobody writes the second kind of prefix, so only a revocation ends such a watch.
            let prefix = Self.prefixes.randomElement(using: &simulation.random)! + workload.pick("", "", "quiet")
            let current = Watch(anyToken(), prefix, connection)
            watches[number] = current
            var start = workload.pick("", "&initial=true")
            if workload.chance(40) {
                let position = workload.acknowledged.rewound(by: Int(workload.draw(0...40)))
                current.resumption = (position, workload.acknowledged)
                start = "&since=\(position)"
            }
            let call = HTTPCall("GET", "/kv/watch?prefix=\(prefix)" + start)
            var parser = ResponseParser()
            var rest = [UInt8]()
            connection.send(call.withToken(current.token).encoded(for: node), isStream: true, .init()) {
                [unowned self, unowned current] bytes in
                if let bytes { rest += parser.parse(bytes) }
                current.isOpen = parser.response?.status == 200
                while current.isOpen, let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                    check(String(decoding: rest[..<end], as: UTF8.self), of: current)
                    rest.removeFirst(end + 1)
                }
                guard bytes == nil || parser.isComplete else { return }
                current.isOpen = false
                current.connection.close()
                watch(number)
            }
        }
    }

    // MARK: Checks

    private func check(_ line: String, of watch: Watch) {
        if line.string("code") == "forbidden" { simulation.coverage[.forbiddenWatches] += 1 }
        guard line.string("type") != "end", let index = line.index("id") else { return }
        checkRead(of: watch.prefix, at: index, watch.token)
        guard line.string("type") == "created", let (position, floor) = watch.resumption,
            workload.model.access(since: floor).allSatisfy({ $0.mode == .enforce })
        else { return }
        // Invariant 60. The secret may be newer than the position.
        simulation.coverage[.resumedWatchesOfTokens] += 1
        let name = String(watch.token?.prefix { $0 != "." } ?? "")
        if workload.model.access(since: position).first?.grants(name, toWrite: false, watch.prefix) != true {
            simulation.fail("\(name) watches \(watch.prefix) from entry \(position), before it had that right")
        }
    }

    /// A result may be shown only by tokens that are at least as new as it is.
    private func checkRead(of prefix: String, at index: LogIndex, _ token: String?) {
        simulation.coverage[.authorizedReads] += 1
        guard !workload.model.access(since: index).contains(where: { $0.allows(token, toWrite: false, prefix) }) else {
            return
        }
        simulation.fail("\(token ?? "no token") reads \(prefix) at entry \(index), which it may not")
    }

    /// A token that was valid throughout a request works at every node.
    private func checkDenial(
        _ response: SimulatedResponse?, to call: HTTPCall, since floor: LogIndex, _ isAllowed: (TokenModel) -> Bool
    ) {
        guard response?.status == 401 || response?.status == 403 else { return }
        simulation.coverage[.denials] += 1
        // A request without credentials is denied at once, also by a node that has missed the end of enforcement.
        guard call.headers.contains(where: { $0.hasPrefix("Authorization") }) else { return }
        if workload.model.access(since: floor).allSatisfy(isAllowed) {
            workload.fail(call, response, "with a good token")
        }
    }

    /// Checks the whole log, and that no revoked watch is still open.
    func finish() {
        for entry in simulation.oracle.committed {
            guard let access = workload.model.access(since: entry.index).first, access.mode == .enforce else {
                continue
            }
            var payload = entry.payload
            var puts: [(key: [UInt8], value: [UInt8])] = []
            switch entry.kind {
            case .command:
                _ = try? Command.forEachOperation(in: payload) { puts.append((Array($1), $2.map(Array.init) ?? [])) }
            case .transaction:
                for case .put(let key, let value, _) in (try? Transaction(from: payload))?.then ?? [] {
                    puts.append((key, value))
                }
            case .lease:
                let principal = try? Principal.remove(from: &payload)
                if principal?.isEnforced != true || !access.tokens.values.contains(where: { $0.id == principal?.token })
                {
                    simulation.fail("lease entry \(entry.index) has no valid token")
                }
            default: break
            }
            for (key, value) in puts {
                simulation.coverage[.authorizedWrites] += 1
                let token = writers[String(decoding: value, as: UTF8.self)] ?? nil
                if !access.allows(token, toWrite: true, String(decoding: key, as: UTF8.self)) {
                    simulation.fail("entry \(entry.index) is a write by \(token ?? "no token"), which was not allowed")
                }
            }
        }
        simulation.run(for: 300_000)
        for (_, watch) in watches.sorted(by: { $0.key < $1.key }) {
            if watch.isOpen, !workload.model.newest.access.allows(watch.token, toWrite: false, watch.prefix) {
                simulation.fail("a watch of \(watch.prefix) outlives its token")
            }
            watch.connection.close()
        }
    }
}
