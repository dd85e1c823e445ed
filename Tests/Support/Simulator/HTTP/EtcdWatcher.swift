import NIOCore
import VikStorage
import VikTestSupport
import VikWire

/// Follows overlapping ranges that are not prefixes through one request to `/v3/watch`. It resumes each after its
/// header's revision, as APISIX does. Bound to its workload.
final class EtcdWatcher {
    private struct Watch {
        let range: Range<String>
        let wantsPrevious: Bool
        var position: LogIndex = 0

        var message: String {
            let bounds = #""key":"\#(range.lowerBound.base64)","range_end":"\#(range.upperBound.base64)""#
            return #"{"create_request":{\#(bounds),"prev_kv":\#(wantsPrevious),"start_revision":\#(position + 1)}}"#
        }
    }

    private unowned let workload: HTTPWorkload
    /// A watch's id is its position here.
    private var watches = [Watch(range: "w/0/1"..<"w/2", wantsPrevious: false)]
    private var connection: SimulatedConnection?
    private var isStopped = false

    init(_ workload: HTTPWorkload) {
        self.workload = workload
        if workload.chance(70) { watches.append(Watch(range: "w/1"..<"w/f", wantsPrevious: workload.chance(50))) }
    }

    private var simulation: Simulation { workload.simulation }

    func connect() {
        guard !isStopped else { return }
        let node = workload.anyNode()
        guard let connection = workload.connect(to: node), let process = node.process else { return reconnect() }
        self.connection = connection
        let call = HTTPCall("POST", "/v3/watch", watches.map(\.message).joined())
        var parser = ResponseParser()
        var rest: [UInt8] = []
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
        let head = String(decoding: message.utf8.prefix(240), as: UTF8.self)
        let id = head.string("watch_id").flatMap { Int($0) } ?? 0
        let revision = head.string("revision").flatMap { LogIndex($0) } ?? 0
        let position = watches[id].position
        if let resume = head.string("compact_revision").flatMap({ LogIndex($0) }) {
            simulation.coverage[.etcdCompactions] += 1
            if resume <= revision || canServe(after: revision, process) { fail(id, message) }
            // The client reads the state by other means.
            watches[id].position = max(position, resume - 1)
        } else if head.string("key") == nil {
            if !message.hasSuffix(#""created":true}}"#) || revision > position { fail(id, message) }
        } else {
            let isRight = workload.possibleLevels.contains { level in
                let indexes = position..<max(position, revision)
                let expected = indexes.compactMap { events(of: watches[id], at: $0 + 1, level) }
                return expected.count == 1 && message.hasSuffix(#","events":[\#(expected[0])]}}"#)
            }
            if !isRight { fail(id, message) }
            simulation.coverage[watches[id].wantsPrevious ? .etcdPreviousValues : .etcdEvents] += 1
            watches[id].position = revision
        }
    }

    /// Whether the node certainly has all that the watches need. Previous values may be missing from its history.
    private func canServe(after revision: LogIndex, _ process: SimulatedProcess) -> Bool {
        let oldest = max(
            process.log.base.index, process.engine.installedIndex, process.engine.stateMachine.cutoffs.forgotten)
        let needsHistory = watches.contains(where: \.wantsPrevious)
        return oldest <= revision && !needsHistory && workload.profile.fullDiskChance == 0
    }

    private func fail(_ id: Int, _ message: String) {
        simulation.fail("after \(watches[id].position) etcd's watch \(id) gets \(message.prefix(400))")
    }

    private func events(of watch: Watch, at index: LogIndex, _ level: Level = .newest) -> String? {
        let changes = workload.changes(at: index).filter { watch.range.contains(String(buffer: $0.key)) }
        let events = changes.map { change in
            let key = change.key.readableBytesView.base64
            let previous = watch.wantsPrevious ? workload.model.get(String(buffer: change.key), at: index - 1) : nil
            let end = previous.map {
                #","prev_kv":\#(EtcdClient.keyValue(key, $0.bytes, $0.version, $0.metadata, level))}"#
            }
            guard let value = change.value, let metadata = change.metadata else {
                return #"{"type":"DELETE","kv":{"key":"\#(key)","mod_revision":"\#(index)"}"# + (end ?? "}")
            }
            return #"{"kv":"# + EtcdClient.keyValue(key, Array(value.readableBytesView), index, metadata, level)
                + (end ?? "}")
        }
        return events.isEmpty ? nil : events.joined(separator: ",")
    }

    /// Once the faults are over, each watch must get every event.
    func finish() {
        for id in watches.indices {
            let last = (0...simulation.oracle.committedIndex).last { events(of: watches[id], at: $0) != nil } ?? 0
            if !simulation.run(within: 2 * Simulation.livenessBound, until: { watches[id].position >= last }) {
                simulation.fail("etcd's watch \(id) stays at \(watches[id].position), before entry \(last)")
            }
        }
        isStopped = true
        connection.take()?.close()
    }
}
