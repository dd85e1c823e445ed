import NIOCore
import VikNode
import VikPlatform
import VikService
import VikServiceTestSupport
import VikTestSupport
import VikWire

/// Clients: issuing requests, recording outcomes and checking responses.
extension Simulation {
    func startClients() {
        clients.isIssuing = true
        for client in 0..<profile.clientCount { scheduleClient(client) }
    }

    private func scheduleClient(_ client: Int) {
        schedule(after: draw(profile.thinkTime)) { [unowned self] in
            guard clients.isIssuing else { return }
            if !issueAny(client) { scheduleClient(client) }
        }
    }

    /// - Returns: whether the client now has a pending request.
    private func issueAny(_ client: Int) -> Bool {
        let dice = Int.random(in: 0..<100, using: &random)
        let isWrite = dice < 55
        let prefersLeader = isWrite && chance(85)
        let node = prefersLeader ? nodes[clients.leaderHint] : nodes.randomElement(using: &random)!
        guard node.process != nil else {
            clients.leaderHint = Int.random(in: 0..<nodes.count, using: &random)
            return false
        }
        let consistency = chance(10) ? ReadConsistency.stale : .linearizable
        let key = clients.keys.randomElement(using: &random)!
        switch dice {
        case 0..<20: issueWrite([key], client: client, at: node)
        case 20..<23 where repeatTransaction(client: client, at: node): break
        case 20..<30: issueTransaction(on: key, client: client, at: node)
        case 30..<34: issueLease(client: client, at: node)
        case 34..<38: issueWrite(["f\(Int.random(in: 0..<60, using: &random))"], client: client, at: node)
        case 38..<48:
            let keys = (0..<Int.random(in: 1...5, using: &random)).map { _ in
                clients.keys.randomElement(using: &random)!
            }
            issueWrite(keys, client: client, at: node)
        case 48..<55: issueWrite([key], deletes: true, client: client, at: node)
        case 55: issue(.backup(.begin(.linearizable), [], index: nil), client: client, at: node)
        case 56..<60: issueWatch(client: client, at: node)
        case 60..<63: issue(.get(key: key, consistency), client: client, at: node, timeout: draw(100...50_000))
        case 63..<88: issue(.get(key: key, consistency), client: client, at: node)
        default:
            let end = chance(40) ? "" : clients.keys.randomElement(using: &random)!
            let limit = [1, 3, 1_000].randomElement(using: &random)!
            let start = chance(50) ? "" : key
            if chance(30) {
                issue(.page(start: start, end: end, limit: limit, .new, index: nil), client: client, at: node)
            } else {
                issue(.range(start: start, end: end, limit: limit, consistency), client: client, at: node)
            }
        }
        return true
    }

    @discardableResult
    func issueWrite(_ keys: [String], deletes: Bool = false, client: Int, at node: SimulatedNode) -> UInt64 {
        let requestID = clients.makeRequestID()
        var command = ByteBuffer()
        var items: [(key: String, value: String?)] = []
        Command.writeHeader(operationCount: keys.count, into: &command)
        for (ordinal, key) in keys.enumerated() {
            // The last write of a repeated key wins; the others are never seen.
            items.removeAll { $0.key == key }
            if deletes {
                Command.writeDelete(key: Array(key.utf8), into: &command)
                items.append((key, nil))
            } else {
                let value = keys.count == 1 ? "\(requestID)" : "\(requestID)-\(ordinal)"
                let padding = Int.random(in: 0...profile.maxPaddingBytes, using: &random)
                Command.writePut(
                    key: Array(key.utf8), value: SimulatedValue.bytes(value, padding: padding), into: &command)
                items.append((key, value))
            }
        }
        issue(.write(command: command, items: items), client: client, at: node, requestID: requestID)
        return requestID
    }

    /// - Parameters:
    ///   - forwards: whether a follower may forward a write; nil to leave that to chance.
    ///   - timeout: when the client gives up; nil for well after the node does.
    @discardableResult
    func issue(
        _ kind: SimulatedRequest.Kind, client: Int, at node: SimulatedNode, requestID given: UInt64? = nil,
        forwards: Bool? = nil, timeout: UInt64? = nil
    ) -> UInt64 {
        let requestID = given ?? clients.makeRequestID()
        guard let process = node.process else { preconditionFailure("requests go to a running node") }
        judging(node) {
            clients.pending[requestID] = SimulatedRequest(
                client: client, kind: kind, call: now, floor: oracle.heardIndex, node: node, process: process.number)
        }
        let sink = clients.sinks[client % clients.sinks.count].sink
        let mayBeForwarded = forwards ?? chance(30)
        func write(_ proposal: Proposal) -> NodeRequest {
            var proposal = proposal
            proposal.mayBeForwarded = mayBeForwarded
            return .write(proposal, sink.caller(requestID))
        }
        let request: NodeRequest =
            switch kind {
            case .write(let command, _): write(Proposal(.command, command))
            case .transaction(let transaction, let reads): write(Proposal(transaction, reads: reads))
            case .lease(let command): write(Proposal(command))
            case .get(let key, let consistency):
                .read(.get(key: Array(key.utf8)), ReadOptions(consistency), sink.caller(requestID))
            case .range(let start, let end, let limit, let consistency):
                .read(
                    .range(start: Array(start.utf8), end: Array(end.utf8), limit: limit, maxBytes: 64 << 10),
                    ReadOptions(consistency), sink.caller(requestID))
            case .backup(let step, _, _): .backUp(step, sink.caller(requestID))
            case .changes(let index, let consistency):
                .read(
                    .changes(after: index, maxBytes: 4 << 10),
                    ReadOptions(consistency, minIndex: consistency == .stale ? index + 1 : 0), sink.caller(requestID))
            case .page(let start, let end, let limit, let pin, _):
                .read(
                    .pinned(
                        pin,
                        RangeQuery(start: Array(start.utf8), end: Array(end.utf8), limit: limit, maxBytes: 64 << 10)),
                    pin == .new ? .linearizable : .stale, sink.caller(requestID))
            }
        at(process, after: draw(20...400)) { [unowned self] in
            clients.unanswered[requestID] = process.number
            // Unlike TCP, some simulated links reorder messages.
            if case .write = kind, profile.isOrdered || !mayBeForwarded {
                clients.arrivals[requestID] = (process.number, clients.arrivals.count)
            }
            arrive(.request(request), at: process)
        }
        // The client's timeout is longer than the node's, but finite, because a node may be paused.
        schedule(after: timeout ?? UInt64(profile.nodeOptions.requestWait.ticks) * 10_000 * 2) { [unowned self] in
            guard clients.pending[requestID] != nil else { return }
            clients.abandoned.insert(requestID)
            clients.givenUp.insert(requestID)
            conclude(requestID, nil)
        }
        return requestID
    }

    /// Gives up on the requests pending at a process that has ended.
    func abandonRequests(at process: SimulatedProcess) {
        let requestIDs = clients.pending.filter { $0.value.process == process.number }.map(\.key).sorted()
        for requestID in requestIDs { conclude(requestID, nil) }
        clients.unanswered = clients.unanswered.filter { $0.value != process.number }
    }

    // MARK: Responses

    /// - Parameter fromDisk: whether a job of the disk lane has just sent them.
    func takeReplies(fromDisk: Bool = false) {
        guard !isUnchecked else { return }
        for sink in clients.sinks {
            for reply in sink.replies.takeAll() {
                guard clients.unanswered.removeValue(forKey: reply.requestID) != nil else {
                    return fail("request \(reply.requestID) was answered twice")
                }
                if clients.givenUp.contains(reply.requestID) { checkAbandoned(reply, fromDisk: fromDisk) }
                if let request = clients.pending[reply.requestID] {
                    judging(request.node) { judge(reply, to: request) }
                }
                // Some responses never reach their client.
                if isFaulty, chance(2) { continue }
                schedule(after: draw(0...300)) { [unowned self] in
                    if clients.pending[reply.requestID] != nil { conclude(reply.requestID, reply.outcome) }
                }
            }
        }
    }

    private func checkAbandoned(_ reply: Reply<AnyOutcome>, fromDisk: Bool) {
        switch reply.outcome {
        case .served where fromDisk: fail("the disk serves read \(reply.requestID), whose client has left")
        case .notServed: coverage[.abandonedReads] += 1
        case .notApplied:
            coverage[.abandonedWrites] += 1
            clients.rejected.insert(reply.requestID)
        default: break
        }
    }

    /// Checks a response against the committed history immediately, whether or not it reaches its client.
    private func judge(_ reply: Reply<AnyOutcome>, to request: SimulatedRequest) {
        trace.note(12, reply.requestID, text: "request \(reply.requestID): \(brief(reply.outcome))")
        switch reply.outcome {
        case .notApplied: clients.rejected.insert(reply.requestID)
        case .unknown, .notServed, .changed, .notChanged, .report: break
        case .written(let version, let result):
            let isCommitted =
                switch request.kind {
                case .write(let command, _): oracle.committedEntry(at: version).map(\.payload) == command
                case .transaction(let transaction, let reads):
                    oracle.committedEntry(at: version).map(\.payload) == transaction.encoded()
                        && oracle.model.decisions[version].map { matches(result, $0) } ?? false
                        && transactionReadsMatchModel(result, transaction, reads, at: version)
                case .lease(let command):
                    oracle.committedEntry(at: version).map(\.payload) == command.encoded()
                        && oracle.model.leaseOutcomes[version].map { .leased($0) } == result
                case .get, .range, .page, .backup, .changes: false
                }
            guard isCommitted else {
                return fail(
                    "write \(reply.requestID) was answered by \(result) at entry \(version), "
                        + "which is not what was committed"
                )
            }
            if version <= request.floor { fail("write \(reply.requestID) is older than what was known before it") }
        case .served(.changes(nil), let index):
            judge(reply, to: request, at: index) { mayLackChanges(request, at: index) }
        case .served(let result, let index):
            judge(reply, to: request, at: index) { matchesModel(result, request.kind, at: index) }
        case .part(let part, let index):
            judge(reply, to: request, at: index) {
                guard case .backup(_, let bytes, let first) = request.kind, first ?? index == index else {
                    return false
                }
                return !part.isLast || isBackup(bytes + part.bytes.readableBytesView, ofModelAt: index)
            }
        }
    }

    private func judge(_ reply: Reply<AnyOutcome>, to read: SimulatedRequest, at index: LogIndex, isRight: () -> Bool) {
        if read.isLinearizable, index < read.floor {
            return fail("read \(reply.requestID) at \(index) is older than \(read.floor), which was known before it")
        }
        guard index <= oracle.committedIndex else { return fail("a read was answered past what is committed") }
        if !isRight() { fail("read \(reply.requestID) of \(read.kind) at \(read.node.nodeName) got \(reply.outcome)") }
    }

    /// A node that forwarded a transaction does not know which keys it deleted.
    private func matches(_ result: CommandResult, _ decision: Decision) -> Bool {
        guard case .decided(var result, _) = result else { return false }
        for (place, deletion) in result.deletions.enumerated() where deletion.keys.isEmpty {
            guard place < decision.deletions.count, decision.deletions[place].count == deletion.count else {
                return false
            }
            result.deletions[place].keys = decision.deletions[place].keys
        }
        return result == decision
    }

    private func brief(_ outcome: AnyOutcome) -> String {
        switch outcome {
        case .served(.value(let value), let index):
            "read \(value.map { SimulatedValue.name($0.bytes) } ?? "no such key") at \(index)"
        case .served(.page(let page), let index): "read \(page.items.count) items at \(index)"
        default: "\(outcome)"
        }
    }

    private func matchesModel(_ result: QueryResult, _ kind: SimulatedRequest.Kind, at index: LogIndex) -> Bool {
        switch (kind, result) {
        case (.get(let key, _), .value(let value)):
            return oracle.model.get(key, at: index) == value
        case (.page(_, _, _, _, let first?), _) where first != index: return false
        case (.range(let start, let end, let limit, _), .page(let page)),
            (.page(let start, let end, let limit, _, _), .page(let page)):
            let expected = oracle.model.range(from: start, to: end, at: index)
            let items = expected.prefix(page.items.count)
            guard page.items.count == items.count, page.items.count <= limit,
                zip(page.items, items).allSatisfy({ $0.key == Array($1.key.utf8) && $0.value == $1.value })
            else { return false }
            let next = expected.count > items.count ? Array(expected[items.count].key.utf8) : nil
            return page.next == next
        case (.changes(let start, _), .changes(let batch)): return areChanges(batch, after: start, at: index)
        default: return false
        }
    }

    /// The client learns the outcome of its request, or gives up (nil), and continues.
    private func conclude(_ requestID: UInt64, _ outcome: AnyOutcome?) {
        let request = clients.pending.removeValue(forKey: requestID)!
        clients.outcomes[requestID] = outcome
        judging(request.node) { record(requestID, request, outcome) }
        if let next = clients.continuations.removeValue(forKey: requestID) { return next(outcome) }
        if readNextPage(after: request, outcome) || readNextPart(after: request, outcome) { return }
        if request.client < profile.clientCount { scheduleClient(request.client) }
    }

    private func record(_ requestID: UInt64, _ request: SimulatedRequest, _ outcome: AnyOutcome?) {
        switch outcome {
        case .written(let index, _): oracle.heardIndex = max(oracle.heardIndex, index)
        case .served(_, let index) where request.isLinearizable, .part(_, let index) where request.isLinearizable:
            oracle.heardIndex = max(oracle.heardIndex, index)
        default: break
        }
        switch request.kind {
        case .write(_, let items): record(requestID, request, items, outcome)
        case .transaction(let transaction, _):
            record(requestID, request, effects(of: transaction, requestID, outcome), outcome)
        case .lease(let command): record(command, request, outcome)
        case .get, .range, .page: recordRead(requestID, request, outcome)
        case .backup, .changes: break
        }
    }

    /// Some clients keep paging through the state pinned by the first page, for as long as the node retains it.
    private func readNextPage(after request: SimulatedRequest, _ outcome: AnyOutcome?) -> Bool {
        guard clients.isIssuing, case .page(_, let end, let limit, _, _) = request.kind,
            case .served(.page(let page), let index) = outcome, let next = page.next, let pin = page.pin,
            request.node.process?.number == request.process
        else { return false }
        coverage[.pagesOfOneState] += 1
        issue(
            .page(start: String(decoding: next, as: UTF8.self), end: end, limit: limit, .kept(pin), index: index),
            client: request.client, at: request.node)
        return true
    }

    func record(
        _ requestID: UInt64, _ request: SimulatedRequest, _ items: [(key: String, value: String?)],
        _ outcome: AnyOutcome?
    ) {
        let result: HistoryOperation.Outcome
        switch outcome {
        case .written:
            result = .ok
            coverage[.writesAcknowledged] += 1
            clients.leaderHint = request.node.position
        case .notApplied(let rejection):
            result = .notApplied
            coverage[.writesRejected] += 1
            clients.leaderHint = Int.random(in: 0..<nodes.count, using: &random)
            if case .notLeader(let leader?) = rejection,
                let node = nodes.first(where: { leader.authority.hasPrefix($0.nodeName + ":") })
            {
                clients.leaderHint = node.position
            }
        default:
            result = .unknown
            coverage[.writesUnknown] += 1
            clients.leaderHint = Int.random(in: 0..<nodes.count, using: &random)
        }
        for (key, value) in items {
            oracle.history.operations.append(
                HistoryOperation(
                    client: request.client, kind: value == nil ? .delete : .put, key: key, value: value,
                    call: request.call * 1_000, return: outcome == nil ? nil : now * 1_000, outcome: result,
                    node: request.node.nodeName, group: items.count > 1 ? requestID : nil))
        }
    }

    private func recordRead(_ requestID: UInt64, _ request: SimulatedRequest, _ outcome: AnyOutcome?) {
        guard case .served(let result, _) = outcome else {
            if case .notServed = outcome { coverage[.readsRejected] += 1 }
            return
        }
        var reads: [(key: String, value: String?)] = []
        switch (request.kind, result) {
        case (.get(let key, .linearizable), .value(let value)):
            reads = [(key, value.map { SimulatedValue.name($0.bytes) })]
        case (.range(let start, let end, _, .linearizable), .page(let page)),
            (.page(let start, let end, _, .new, _), .page(let page)):
            let stop = page.next.map { String(decoding: $0, as: UTF8.self) } ?? end
            for key in clients.keys where key >= start && (stop.isEmpty || key < stop) {
                let item = page.items.first { $0.key == Array(key.utf8) }
                reads.append((key, item.map { SimulatedValue.name($0.value) }))
            }
        default:
            coverage[.staleReads] += 1
            return
        }
        let isLeader = request.node.process?.shell.core.isLeader ?? false
        coverage[isLeader ? .leaderReads : .followerReads] += 1
        for (key, value) in reads {
            oracle.history.operations.append(
                HistoryOperation(
                    client: request.client, kind: .get, key: key, value: value, call: request.call * 1_000,
                    return: now * 1_000, outcome: .ok, node: request.node.nodeName,
                    group: reads.count > 1 ? requestID : nil
                ))
        }
    }
}
