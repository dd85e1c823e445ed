import NIOCore
import VikWire

/// The JSON bodies, written straight into the response buffer.
extension Response {
    static func putDone(version: LogIndex, hint: String? = nil) -> Response {
        var response = Response(.ok)
        response.version = version
        response.write(#"{"success":true,"message":"key stored successfully","version":"#)
        response.write(version)
        response.writeHint(hint)
        response.write("}")
        return response
    }

    static func deleteDone(version: LogIndex) -> Response {
        var response = Response(.ok)
        response.write(#"{"success":true,"message":"key deleted successfully","version":"#)
        response.write(version)
        response.write("}")
        return response
    }

    static func batchDone(count: Int, version: LogIndex) -> Response {
        var response = Response(.ok)
        response.write(#"{"success":true,"count":"#)
        response.write(UInt64(count))
        response.write(#","version":"#)
        response.write(version)
        response.write("}")
        return response
    }

    static func value(_ value: StoredValue, index: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: 96 + Base64.encodedCount(value.bytes.count))
        response.version = value.version
        response.ending = value.ending
        response.write(#"{"success":true,"value":""#)
        Base64.encode(value.bytes.span, into: &response.body)
        response.write(#"","version":"#)
        response.write(value.version)
        response.writeEnding(value.ending)
        response.write(#","index":"#)
        response.write(index)
        response.write("}")
        return response
    }

    static func raw(_ value: StoredValue, index: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: value.bytes.count)
        response.version = value.version
        response.content = .bytes(index)
        response.ending = value.ending
        response.body.writeBytes(value.bytes)
        return response
    }

    /// The client already has this version.
    ///
    /// - Parameter content: the content that a 200 would have had.
    static func notModified(_ value: StoredValue, _ content: Content) -> Response {
        var response = Response(.notModified)
        response.version = value.version
        response.ending = value.ending
        response.content = content
        return response
    }

    static func page(_ page: RangePage, of request: RangeRequest, index: LogIndex) -> Response {
        let bytes = page.items.reduce(0) {
            $0 + 56 + Base64.encodedCount($1.key.count) + Base64.encodedCount($1.value.count)
        }
        let pathBytes = page.next.map { 2 * Base64.encodedCount($0.count + request.end.count) + 160 } ?? 0
        var response = Response(.ok, bodyCapacity: 64 + bytes + pathBytes)
        if request.content == .count {
            response.write(#"{"success":true,"count":"#)
            response.write(UInt64(page.count))
        } else {
            response.write(#"{"success":true,"items":["#)
            var separator: StaticString = #"{"key":""#
            for item in page.items {
                response.write(separator)
                Base64.encode(item.key.span, into: &response.body)
                if request.content == .keysAndValues {
                    response.write(#"","value":""#)
                    Base64.encode(item.value.span, into: &response.body)
                }
                response.write(#"","version":"#)
                response.write(item.version)
                response.writeEnding(item.ending)
                response.write("}")
                separator = #",{"key":""#
            }
            response.write("]")
        }
        response.write(#","index":"#)
        response.write(index)
        if let next = page.next { response.writeNext(next, of: request) }
        response.write("}")
        return response
    }

    /// The response to a polling watcher.
    static func changes(_ changes: WatchAnswer, cluster: UInt64) -> Response {
        var response = Response(.ok, bodyCapacity: changes.lines.readableBytes + 128)
        response.write(#"{"success":true,"id":"#)
        response.write(changes.id)
        response.write(#","cluster":""#)
        response.body.writeString(WatchPlace.text(ofCluster: cluster))
        response.write(#"","events":["#)
        response.body.writeImmutableBuffer(changes.lines)
        response.write("]}")
        return response
    }

    /// - Parameters:
    ///   - next: where the rest begins; nil if there is none.
    static func rangeDeleted(count: Int, next: [UInt8]?, of request: RangeRequest, version: LogIndex) -> Response {
        var response = Response(.ok, bodyCapacity: 512)
        response.write(#"{"success":true,"deleted":"#)
        response.write(UInt64(count))
        response.write(#","version":"#)
        response.write(version)
        if let next { response.writeNext(next, of: request) }
        response.write("}")
        return response
    }

    private mutating func writeNext(_ next: [UInt8], of request: RangeRequest) {
        write(#","more":true,"next":""#)
        Base64.encode(next.span, into: &body)
        write(#"","next_path":""#)
        request.writeNextPath(next, into: &body)
        write(#"""#)
    }

    static func health(_ status: NodeStatus) -> Response {
        let trouble = status.complaint
        var response = Response(trouble == nil ? .ok : .serviceUnavailable, bodyCapacity: 256)
        response.write(trouble == nil ? #"{"status":"healthy""# : #"{"status":"unhealthy""#)
        response.write(#","memtable_size":"#)
        response.write(UInt64(status.memtableBytes))
        response.write(#","wal_size":"#)
        response.write(status.logBytes)
        response.write(#","sstable_count":"#)
        response.write(UInt64(status.tableCount))
        response.write(#","role":"#)
        response.writeQuoted(status.isReplicated ? status.role.rawValue : "single-node")
        if let trouble {
            response.write(#","error":"#)
            response.writeQuoted(trouble)
        }
        response.write("}")
        return response
    }

    static func clusterStatus(_ status: NodeStatus) -> Response {
        var response = Response(.ok, bodyCapacity: 384)
        guard status.isReplicated else {
            response.write(#"{"replication":false,"mode":"single-node"}"#)
            return response
        }
        response.write(#"{"replication":true,"is_leader":"#)
        response.write(status.role == .leader ? "true" : "false")
        if status.isStale { response.write(#","stale":true"#) }
        response.write(#","term":"#)
        response.write(status.term)
        response.write(#","node_id":"#)
        response.writeQuoted(status.nodeID)
        response.write(#","role":"#)
        response.writeQuoted(status.role.rawValue)
        response.write(#","leader_id":"#)
        response.writeQuoted(status.leaderID)
        response.write(#","leader_address":"#)
        response.writeQuoted(status.leaderAPIAddress?.authority)
        response.write(#","leader_url":"#)
        response.writeQuoted(status.leaderAPIAddress?.url)
        response.write(#","commit_index":"#)
        response.write(status.commitIndex)
        response.write(#","applied_index":"#)
        response.write(status.appliedIndex)
        response.write(#","last_index":"#)
        response.write(status.lastIndex)
        response.write(#","first_index":"#)
        response.write(status.firstLogIndex)
        if let percent = status.incomingSnapshotPercent {
            response.write(#","incoming_snapshot_percent":"#)
            response.write(UInt64(percent))
        }
        response.write(#","level":"#)
        response.write(UInt64(status.level.rawValue))
        response.write(#","members":"#)
        response.writeMembers(status.members)
        response.write(#","peer_security":"#)
        response.writeQuoted(status.peerSecurity.rawValue)
        if !status.plainPeers.isEmpty {
            response.write(#","plain_peers":"#)
            response.writeNodeNames(status.members.lazy.filter { status.plainPeers.contains($0.id) }.map(\.nodeName))
        }
        if let trouble = status.complaint {
            response.write(#","trouble":"#)
            response.writeQuoted(trouble)
        }
        response.write("}")
        return response
    }

    static func failed(_ failure: HTTPFailure) -> Response {
        var response = Response(failure.status, bodyCapacity: 256, location: failure.location)
        response.allow = failure.allow
        response.retriesSoon = failure.retriesSoon
        response.write(#"{"success":false,"error":"#)
        response.writeQuoted(failure.message)
        response.write(#","code":"#)
        response.writeQuoted(failure.code.rawValue)
        response.writeHint(failure.hint)
        if let version = failure.version {
            response.write(#","version":"#)
            if version == 0 { response.write("null") } else { response.write(version) }
            response.version = version == 0 ? nil : version
        }
        if let lease = failure.lease {
            response.write(#","lease":"#)
            response.write(lease)
        }
        if let outcome = failure.outcome {
            response.write(#","outcome":"#)
            response.writeQuoted(outcome.rawValue)
        }
        response.write("}")
        if failure.isRepetition { response.noteRepetition() }
        return response
    }

    /// Marks the response as a replay of an earlier request's result. The body must be a complete JSON object.
    mutating func noteRepetition() {
        body.moveWriterIndex(to: body.writerIndex - 1)
        write(#","replayed":true}"#)
    }

    private mutating func writeHint(_ hint: String?) {
        guard let hint else { return }
        write(#","hint":"#)
        writeQuoted(hint)
    }

    mutating func write(_ text: StaticString) {
        body.writeStaticString(text)
    }

    mutating func write(_ number: UInt64) {
        body.writeString(String(number))
    }

    mutating func writeQuoted(_ text: String?) {
        guard let text else { return write("null") }
        body.writeQuoted(text)
    }
}

extension Response {
    /// - Parameter version: the index of the transaction's entry; nil if it wrote nothing.
    static func transactionDone(
        _ decision: Decision, _ reads: [ReadAlong], of request: TransactionRequest, version: LogIndex?, index: LogIndex
    ) -> Response {
        let bytes = reads.reduce(0) { sum, read in
            if case .value(let value?) = read { sum + Base64.encodedCount(value.bytes.count) } else { sum }
        }
        let succeeded = decision.outcome == .then
        let items = succeeded ? request.then.items : request.otherwise.items
        var response = Response(.ok, bodyCapacity: 128 + bytes + 96 * items.count)
        response.write(succeeded ? #"{"success":true,"succeeded":true"# : #"{"success":true,"succeeded":false"#)
        response.write(version == nil ? #","index":"# : #","version":"#)
        response.write(version ?? index)
        response.write(#","results":["#)
        var (reads, deletions) = (reads[...], decision.deletions[...])
        for (position, item) in items.enumerated() {
            if position > 0 { response.write(",") }
            switch item {
            case .get:
                response.write(#"{"op":"get","#)
                response.writeFields(of: reads.popFirst() ?? .omitted)
            case .put(let returnsPrevious), .delete(let returnsPrevious):
                response.write(item.isPut ? #"{"op":"put""# : #"{"op":"delete""#)
                guard returnsPrevious else { break }
                response.write(#","previous":{"#)
                response.writeFields(of: reads.popFirst() ?? .omitted)
                response.write("}")
            case .deleteRange:
                response.write(#"{"op":"delete_range","deleted":"#)
                response.write(UInt64(deletions.popFirst()?.count ?? 0))
            }
            response.write("}")
        }
        response.write("]}")
        return response
    }

    private mutating func writeFields(of read: ReadAlong) {
        switch read {
        case .omitted: write(#""omitted":true"#)
        case .value(nil): write(#""value":null,"version":0,"created":0,"writes":0"#)
        case .value(let value?):
            write(#""value":""#)
            Base64.encode(value.bytes.span, into: &body)
            write(#"","version":"#)
            write(value.version)
            write(#","created":"#)
            write(value.created)
            write(#","writes":"#)
            write(value.writes)
            writeEnding(value.ending)
        }
    }
}

extension TransactionRequest.Item {
    fileprivate var isPut: Bool { if case .put = self { true } else { false } }
}

/// The responses to `/livez` and `/readyz`: one line for each check, and whether all of them passed.
struct ProbeText {
    private(set) var text = ""
    private(set) var isPassed = true

    /// Whether the process should keep running: it has not failed, and its loop runs.
    static func live(_ status: NodeStatus) -> ProbeText {
        running(status, silence: status.silence(pastMilliseconds: NodeStatus.maxSilenceMilliseconds))
    }

    private static func running(_ status: NodeStatus, silence: String?) -> ProbeText {
        var probe = ProbeText()
        let trouble = status.failure ?? silence
        probe.check("running", trouble == nil, trouble ?? "")
        return probe
    }

    /// Whether clients should be sent here: the node serves reads and knows where writes go.
    static func ready(_ status: NodeStatus) -> ProbeText {
        var probe = running(status, silence: status.silence())
        probe.check("member", status.trouble == nil, status.trouble ?? "")
        probe.check("leader", status.leaderID != nil || !status.isReplicated, "no leader is known")
        let full = "the disk is full, writes are refused" + (status.refusedFile.map { ": no room for \($0)" } ?? "")
        let disk = status.isDiskFull ? full : status.diskStall
        probe.check("disk", disk == nil, disk ?? "")
        let applied =
            status.incomingSnapshotPercent.map { "receiving a snapshot: \($0) %" } ?? status.applyStall
            ?? (status.isCatchingUp ? "no leader has confirmed yet that nothing is missing here" : nil)
        probe.check("applied", applied == nil, applied ?? "")
        return probe
    }

    private mutating func check(_ name: String, _ isPassed: Bool, _ reason: String) {
        text += isPassed ? "ok \(name)\n" : "failed \(name): \(reason)\n"
        if !isPassed { self.isPassed = false }
    }
}

extension Response {
    /// Appends the key's expiry or lease as a JSON field with a leading comma.
    mutating func writeEnding(_ ending: Ending?) {
        switch ending {
        case .after(let milliseconds):
            write(#","expires_in":"#)
            write(Seconds.roundedUp(milliseconds: milliseconds))
        case .withLease(let lease):
            write(#","lease":"#)
            write(lease)
        case .at: preconditionFailure("clients do not know the clock")
        case nil: break
        }
    }
}
