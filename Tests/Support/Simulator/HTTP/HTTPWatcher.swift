import NIOCore
import VikNode
import VikPlatform
import VikStorage
import VikTestSupport
import VikWire

/// A client that keeps a copy of some keys by watching them, at one node after another. Every line must be exactly the
/// next one according to the committed log. Bound to its workload.
final class HTTPWatcher {
    /// A stream client follows http-api.md. A browser does only what `EventSource` does: it resends its URL with the
    /// last event id.
    private enum Kind {
        case stream, browser, poll
    }

    /// A healthy node sends a line at least every ten seconds.
    private static let patience: UInt64 = 11_000_000

    private unowned let workload: HTTPWorkload
    private let kind: Kind
    private let prefixes: [String]
    private let keys: Set<String>
    private let isKeysOnly: Bool
    private let wantsState: Bool
    private let query: String

    /// Everything up to here has been received, unless the copy is incomplete.
    private(set) var position: LogIndex = 0
    /// The items since a `reset`, until `synced`. Not nil while the copy is incomplete.
    private var items: [String]?
    /// What the next request resumes from; for a browser, the `since` in its URL.
    private var since: String?
    private var lastEventID = ""
    private var connection: SimulatedConnection?
    private var isStopped = false

    // The current stream.
    private var cluster = ""
    private var pendingEventID = ""
    private var pendingData: String?
    private var heardAt: UInt64 = 0
    private var hasReset = false
    private var floor: LogIndex = 0

    init(number: Int, _ workload: HTTPWorkload) {
        self.workload = workload
        kind = workload.pick(.stream, .stream, .browser, .browser, .poll)
        let bulk = (0..<min(1_200, workload.profile.bulkKeys / 2)).map { BulkWriter.key(2 * $0) }
        (prefixes, keys) =
            workload.profile.watchers > 100
            ? (["w/"], ["own/\(number)"])
            : workload.pick(
                ([], []), (["w/1", "b/", "w/"], []), (["w/0/", "w/2/", "lock/"], ["w/0/3", "w/1/4"]), ([], Set(bulk)))
        isKeysOnly = workload.chance(20)
        wantsState = kind != .poll && workload.chance(70)
        query = (prefixes.map { "prefix=\($0)" } + keys.sorted().map { "key=\($0)" } + ["keys_only=\(isKeysOnly)"])
            .joined(separator: "&")
        // The first entry is soon gone from some nodes, but not from all.
        if !wantsState || workload.chance(40) {
            since = "1"
            position = 1
        }
    }

    private var simulation: Simulation { workload.simulation }

    func stop() {
        isStopped = true
        connection.take()?.close()
    }

    func connect() {
        guard !isStopped else { return }
        let node = workload.anyNode()
        var call = HTTPCall("GET", "/kv/watch?\(query)&initial=\(wantsState)" + (since.map { "&since=\($0)" } ?? ""))
        guard kind != .poll else { return poll(HTTPCall("GET", call.target + "&wait=2"), at: node) }
        if kind == .browser {
            call.headers =
                ["Accept: text/event-stream"] + (lastEventID.isEmpty ? [] : ["Last-Event-ID: \(lastEventID)"])
        }
        guard let connection = workload.connect(to: node), let process = node.process else { return reconnect() }
        self.connection = connection
        pendingEventID = lastEventID
        pendingData = nil
        hasReset = false
        heardAt = simulation.now
        floor = workload.acknowledged
        var parser = ResponseParser()
        var rest = [UInt8]()
        let trouble = workload.trouble(scale: workload.pick(600, 5_000, 200_000), percent: 50)
        connection.send(call.encoded(for: node), isStream: true, trouble) { [self] bytes in
            guard let bytes else { return reconnect() }
            let searched = rest.count
            rest += parser.parse(bytes)
            guard var response = parser.response else { return }
            if response.status == 200 {
                guard let end = rest[searched...].lastIndex(of: UInt8(ascii: "\n")) else { return }
                for line in rest[..<end].split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false) {
                    receive(line: String(decoding: line, as: UTF8.self), from: process)
                }
                rest.removeFirst(end + 1)
            } else if parser.isComplete {
                response.body = String(decoding: rest, as: UTF8.self)
                check(response, to: call, from: process)
                reconnect()
            }
        }
        checkSilence(of: connection, at: process, pauses: node.pauseCount + (node.isPaused ? -1 : 0))
    }

    private func reconnect() {
        connection.take()?.close()
        if items != nil, hasReset { simulation.coverage[.interruptedStates] += 1 }
        hasReset = false
        // A page is reloaded, and starts again from the position in its URL.
        if kind == .browser, wantsState, since != nil, workload.isIssuing, items == nil, workload.chance(30) {
            lastEventID = ""
            position = 1
        }
        simulation.schedule(after: workload.draw(1_000...400_000)) { [self] in connect() }
    }

    private func checkSilence(of connection: SimulatedConnection, at process: SimulatedProcess, pauses: Int) {
        simulation.schedule(after: 1_000_000) { [self] in
            guard self.connection === connection else { return }
            guard simulation.now > heardAt + Self.patience + 3_000_000 else {
                return checkSilence(of: connection, at: process, pauses: pauses)
            }
            if workload.profile.isTimely, simulation.nodes.allSatisfy({ $0.pauseCount == 0 }) {
                simulation.fail("\(process.node.nodeName) is silent to a watcher")
            }
            reconnect()
        }
    }

    private func poll(_ call: HTTPCall, at node: SimulatedNode) {
        let process = node.process
        workload.call(call, at: node) { [self] response in
            guard let response, let process, !isStopped else { return reconnect() }
            guard response.status == 200, let id = response.index("id") else {
                check(response, to: call, from: process)
                return reconnect()
            }
            let lines = (position..<max(position, id)).compactMap { expectedLine(at: $0 + 1) }
            let ending = #""events":[\#(lines.joined(separator: ","))]}"# + "\n"
            guard id >= position, response.body.hasSuffix(ending) else {
                return workload.fail(call, response, "instead of \(lines)")
            }
            simulation.coverage[.polledChanges] += lines.count
            position = id
            since = "\(id)@\(response.string("cluster") ?? "")"
            simulation.schedule(after: workload.draw(0...200_000)) { [self] in connect() }
        }
    }

    /// Checks an error response. A node that serves reads has room for every watcher.
    private func check(_ response: SimulatedResponse, to call: HTTPCall, from process: SimulatedProcess) {
        switch response.status {
        case 410 where !wantsState:
            checkIsGone(at: process)
            // The client reads the state by other means.
            position = simulation.oracle.committedIndex
            since = "\(position)"
            lastEventID = ""
        case 503 where !workload.profile.isTimely || response.string("code") != "not_ready": break
        case 503 where process.isStopping || !process.shell.core.mayServeReads || kind == .poll: break
        case 429 where kind == .poll: break
        default: workload.fail(call, response)
        }
    }

    private func checkIsGone(at process: SimulatedProcess) {
        simulation.coverage[.goneWatches] += 1
        // A full disk costs the effects of large deletes.
        if workload.profile.fullDiskChance == 0,
            max(process.log.base.index, process.engine.installedIndex, process.engine.stateMachine.cutoffs.forgotten)
                <= position
        {
            simulation.fail("\(process.node.nodeName) calls entry \(position + 1) gone, but has it")
        }
    }

    // MARK: Lines

    private func receive(line: String, from process: SimulatedProcess) {
        heardAt = simulation.now
        guard kind == .browser else { return receive(message: line, from: process) }
        // An event takes effect, with its id, at the empty line that ends it.
        if line.hasPrefix("id:") { pendingEventID = String(line.dropFirst(4)) }
        if line.hasPrefix("data: ") { pendingData = String(line.utf8.dropFirst(6)) }
        guard line.isEmpty else { return }
        lastEventID = pendingEventID
        if let data = pendingData.take() { receive(message: data, from: process) }
    }

    private func receive(message: String, from process: SimulatedProcess) {
        let start = String(decoding: message.utf8.prefix(80), as: UTF8.self)
        let type = start.string("type")
        let id = start.index("id") ?? 0
        simulation.trace.note(
            22, id.rawValue, UInt64(message.utf8.count), text: "a watcher gets \(message.prefix(200))")
        switch type {
        case "created":
            cluster = start.string("cluster") ?? ""
            if id == position, items == nil { simulation.coverage[.resumedWatches] += 1 }
        case "reset":
            items = []
            hasReset = true
            if kind == .stream { since = nil }
        case "item" where hasReset: items?.append(message)
        case "synced" where hasReset:
            guard id >= floor, items == expectedItems(at: id) else {
                return simulation.fail(
                    "the initial state at \(id) is wrong, or older than \(floor): \(items?.prefix(3) ?? [])")
            }
            simulation.coverage[.initialStates] += 1
            items = nil
            position = id
            advance(to: id)
        case "change", "progress":
            guard items == nil else { return simulation.fail("a watch continues although its state is incomplete") }
            let expected = (position..<max(position, id)).compactMap { expectedLine(at: $0 + 1) }
            guard id >= position, id <= simulation.oracle.committedIndex,
                expected == (type == "change" ? [message] : [])
            else {
                return simulation.fail(
                    "after \(position) a watcher gets \(message.prefix(300)) instead of \(expected.map { $0.prefix(300) })"
                )
            }
            if type == "change" { simulation.coverage[kind == .browser ? .browserChanges : .streamedChanges] += 1 }
            advance(to: id)
        case "end":
            if start.string("code") == "gone", items == nil { checkIsGone(at: process) }
            guard id > position, kind == .stream || start.string("code") == "gone" else { return }
            if items != nil || (position..<id).contains(where: { expectedLine(at: $0 + 1) != nil }) {
                simulation.fail("a watcher at \(position) is told to resume after \(id)")
            }
            advance(to: id)
        default: simulation.fail("a watcher gets \(message.prefix(300))")
        }
    }

    private func advance(to id: LogIndex) {
        position = id
        if kind == .stream { since = "\(id)@\(cluster)" }
    }

    private func includes(_ key: String) -> Bool {
        prefixes.isEmpty && keys.isEmpty || prefixes.contains { key.utf8.starts(with: $0.utf8) } || keys.contains(key)
    }

    private func expectedLine(at index: LogIndex) -> String? {
        let changes = workload.changes(at: index).filter { includes(String(buffer: $0.key)) }.map { change in
            let key = change.key.readableBytesView.base64
            guard let value = change.value else {
                return #"{"op":"delete","key":"\#(key)","reason":"\#(change.cause)"}"#
            }
            let field = isKeysOnly ? "" : #","value":"\#(value.readableBytesView.base64)""#
            return #"{"op":"put","key":"\#(key)"\#(field)\#(change.metadata?.json ?? "")}"#
        }
        return changes.isEmpty
            ? nil : #"{"type":"change","id":\#(index),"changes":[\#(changes.joined(separator: ","))]}"#
    }

    private func expectedItems(at index: LogIndex) -> [String] {
        workload.model.allKeys.filter(includes).compactMap { key in
            workload.model.get(key, at: index).map { stored in
                let value = isKeysOnly ? "" : #","value":"\#(stored.bytes.base64)""#
                let rest = #""version":\#(stored.version)"# + stored.metadata.json
                return #"{"type":"item","key":"\#(key.base64)"\#(value),\#(rest)}"#
            }
        }
    }
}

extension KeyMetadata {
    /// Its fields in a watch line or a range item.
    var json: String {
        let fields = #","created":\#(created),"writes":\#(writes)"#
        return switch expiration {
        case .after(let left): fields + #","expires_in":\#((left.milliseconds + 999) / 1_000)"#
        case .withLease(let lease): fields + #","lease":\#(LeaseID(etcdID: lease))"#
        case .at, nil: fields
        }
    }
}
