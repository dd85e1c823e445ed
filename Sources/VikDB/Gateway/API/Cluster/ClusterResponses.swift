import NIOCore
import VikWire

extension Response {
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
        response.writeHistory(of: status)
        response.write(#","level":"#)
        response.write(UInt64(status.level.rawValue))
        response.write(#","members":"#)
        response.writeMembers(status.members)
        response.write(#","peer_security":"#)
        response.writeQuoted(status.peerSecurity.rawValue)
        if !status.plainPeers.isEmpty {
            response.write(#","plain_peers":"#)
            response.writeStrings(status.members.lazy.filter { status.plainPeers.contains($0.id) }.map(\.nodeName))
        }
        if let trouble = status.complaint {
            response.write(#","trouble":"#)
            response.writeQuoted(trouble)
        }
        response.write("}")
        return response
    }

    static func members(_ status: NodeStatus) -> Response {
        var response = Response(.ok, bodyCapacity: 1_024)
        response.write(#"{"success":true,"leader_id":"#)
        response.writeQuoted(status.leaderID)
        response.write(#","members":"#)
        response.writeMembers(status.members)
        response.write("}")
        return response
    }

    static func changed(index: LogIndex) -> Response {
        var response = Response(.ok)
        response.write(#"{"success":true,"version":"#)
        response.write(index)
        response.write("}")
        return response
    }

    static func stateHash(_ hash: UInt64, index: LogIndex) -> Response {
        let digits = String(hash, radix: 16)
        var response = Response(.ok)
        response.write(#"{"success":true,"hash":""#)
        response.body.writeString(String(repeating: "0", count: 16 - digits.count) + digits)
        response.write(#"","index":"#)
        response.write(index)
        response.write("}")
        return response
    }

    /// Relays another member's response to the same request.
    static func text(of answer: ByteBuffer, isJSON: Bool) -> Response {
        var response = Response(.ok, bodyCapacity: answer.readableBytes)
        response.content = isJSON ? .json : .text
        response.body.writeImmutableBuffer(answer)
        return response
    }

    mutating func writeMembers(_ members: [MemberStatus]) {
        write("[")
        for (position, member) in members.enumerated() {
            if position > 0 { write(",") }
            write(#"{"node_id":"#)
            writeQuoted(member.nodeName)
            write(#","member_id":"#)
            writeQuoted(member.id.description)
            write(#","address":"#)
            writeQuoted(member.address)
            write(#","api_address":"#)
            writeQuoted(member.apiAddress?.authority)
            write(#","api_url":"#)
            writeQuoted(member.apiAddress?.url)
            if let address = member.apiAddress?.authority,
                members.count(where: { $0.apiAddress?.authority == address }) > 1
            {
                write(#","api_address_shared":true"#)
            }
            write(#","role":"#)
            writeQuoted(member.role.name)
            write(#","leads":"#)
            write(member.isLeader ? "true" : "false")
            writeOptional(#","silent_ms":"#, member.silentMilliseconds)
            writeOptional(#","match_index":"#, member.match?.rawValue)
            writeOptional(#","lag":"#, member.lag)
            writeOptional(#","last_contact_ms":"#, member.lastContactMilliseconds)
            writeOptional(#","snapshot_percent":"#, member.snapshotPercent.map { UInt64($0) })
            write("}")
        }
        write("]")
    }

    mutating func writeStrings(_ strings: some Sequence<String>) {
        write("[")
        for (position, string) in strings.enumerated() {
            if position > 0 { write(",") }
            writeQuoted(string)
        }
        write("]")
    }

    private mutating func writeOptional(_ name: StaticString, _ number: UInt64?) {
        guard let number else { return }
        write(name)
        write(number)
    }
}

extension MemberRole {
    fileprivate var name: String {
        switch self {
        case .voter: "voter"
        case .learner: "learner"
        case .voterToBe: "learner-to-voter"
        }
    }
}
