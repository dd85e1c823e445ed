import NIOCore
import VikPlatform
import VikService
import VikWire

extension Response {
    package static func clusterStatus(_ status: NodeStatus) -> Response {
        .json(capacity: 384) { json in
            json.field("replication", status.isReplicated)
            if status.isReplicated {
                json.writeReplication(of: status)
            } else {
                json.field("mode", "single-node")
                if status.isHalted { json.field("halted", true) }
                json.field("trouble", ifPresent: status.trouble)
            }
            if status.clusterFingerprint != 0 {
                json.field("cluster", WatchPosition.text(ofCluster: status.clusterFingerprint))
            }
            json.writeWarnings(of: status)
        }
    }

    static func members(_ status: NodeStatus) -> Response {
        .success(capacity: 1_024) { json in
            json.field("leader_id", status.leaderID)
            json.writeMembers(status.members)
        }
    }

    static func changed(index: LogIndex) -> Response {
        .success { $0.field("version", index) }
    }

    static func stateHash(_ hash: UInt64, index: LogIndex) -> Response {
        .success { json in
            json.field("hash", String(hash, radix: 16, width: 16))
            json.field("index", index)
        }
    }

    /// Relays another member's response to the same request.
    static func text(of report: ByteBuffer, isJSON: Bool) -> Response {
        var response = Response(.ok, bodyCapacity: report.readableBytes)
        response.content = isJSON ? .json : .text
        response.body.writeImmutableBuffer(report)
        return response
    }
}

extension JSONWriter {
    mutating func writeWarnings(of status: NodeStatus) {
        let warnings = status.checks.warnings + status.warnings + status.idempotencyWarnings
        if !warnings.isEmpty { field("warnings", strings: warnings) }
    }

    fileprivate mutating func writeReplication(of status: NodeStatus) {
        field("is_leader", status.role == .leader)
        if status.isStale { field("stale", true) }
        field("term", status.term)
        field("node_id", status.nodeID)
        field("role", status.role.rawValue)
        field("leader_id", status.leaderID)
        field("leader_address", status.leaderAPIAddress?.authority)
        field("leader_url", status.leaderAPIAddress?.url)
        field("commit_index", status.commitIndex)
        field("applied_index", status.appliedIndex)
        field("last_index", status.lastIndex)
        field("first_index", status.firstLogIndex)
        if let percent = status.incomingSnapshotPercent { field("incoming_snapshot_percent", percent) }
        writeHistory(of: status)
        field("level", status.level.rawValue)
        writeMembers(status.members)
        if let peers = status.peers {
            field("member_id", status.memberID.description)
            writePeers(peers)
        }
        field("peer_security", status.peerSecurity.rawValue)
        if !status.plainPeers.isEmpty {
            let plainPeers = status.members.filter { status.plainPeers.contains($0.id) }
            field("plain_peers", strings: plainPeers.map(\.nodeName))
        }
        if status.isDiskFull { field("disk_full", true) }
        if status.isHalted { field("halted", true) }
        field("trouble", ifPresent: status.complaint)
    }

    private mutating func writePeers(_ peers: [PeerStatus]) {
        objects("peers", peers) { json, peer in
            json.field("node_id", peer.nodeName)
            json.field("member_id", peer.id.description)
            json.field("address", peer.address)
            json.object("outgoing") { $0.write(peer.outgoing, diagnosis: peer.outgoingDiagnosis) }
            json.object("incoming") { $0.write(peer.incoming, diagnosis: peer.incomingDiagnosis) }
        }
    }

    private mutating func write(_ link: PeerStatus.Link, diagnosis: String?) {
        field("connected", link.isUp)
        field("since_ms", link.age.wholeMilliseconds)
        field("cause", ifPresent: link.state.fault?.rawValue)
        field("diagnosis", ifPresent: diagnosis)
    }

    fileprivate mutating func writeMembers(_ members: [MemberStatus]) {
        objects("members", members) { json, member in
            json.field("node_id", member.nodeName)
            json.field("member_id", member.id.description)
            json.field("address", member.address)
            json.field("api_address", member.apiAddress?.authority)
            json.field("api_url", member.apiAddress?.url)
            if let address = member.apiAddress?.authority {
                let users = members.count(where: { $0.apiAddress?.authority == address })
                if users > 1 { json.field("api_address_shared", true) }
            }
            json.field("role", member.role.name)
            json.field("leads", member.isLeader)
            if let silence = member.silence { json.field("silent_ms", silence.milliseconds) }
            if let match = member.match { json.field("match_index", match) }
            if let lag = member.lag { json.field("lag", lag) }
            if let time = member.sinceLastContact { json.field("last_contact_ms", time.milliseconds) }
            if let percent = member.snapshotPercent { json.field("snapshot_percent", percent) }
        }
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
