import VikClient
import VikPlatform

/// The response to `GET /cluster/status`.
struct ClusterAnswer: Decodable {
    struct Member: Decodable, Comparable {
        let nodeId: String
        let address: String
        let apiUrl: String?
        let role: String
        let leads: Bool
        /// Only the leader reports these fields, and only for the other members.
        let matchIndex: UInt64?
        let lag: UInt64?
        /// How long the member has been silent, capped at the time since this leader's election. Version 0.2 omits it.
        let silentMs: UInt64?
        let lastContactMs: UInt64?
        let snapshotPercent: Int?

        /// Orders members by name, for display.
        static func < (one: Member, other: Member) -> Bool { one.nodeId < other.nodeId }

        /// The member's API path.
        var path: String { Self.path(of: nodeId) }

        /// The API path of the member with this name.
        static func path(of nodeName: String) -> String {
            nodeName.utf8.reduce(into: "/cluster/members/") { path, byte in
                let isPlain =
                    byte == UInt8(ascii: "-") || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
                    || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
                path += isPlain ? String(UnicodeScalar(byte)) : "%" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
            }
        }
    }

    let replication: Bool
    /// Nil before the first election, and before version 0.7.
    let cluster: String?
    let isLeader: Bool?
    let term: UInt64?
    let nodeId: String?
    let role: String?
    let leaderId: String?
    let commitIndex: UInt64?
    let members: [Member]?
    let peerSecurity: String?
    let trouble: String?
    let warnings: [String]?
    let history: HistoryStatus?
}

/// A member's table cells. A cell is "unknown" if the responding node cannot know it, and empty if it does not apply.
extension ClusterAnswer {
    /// A member that the leader has not heard from for this long may be down, or following another leader.
    private static let silenceMs: UInt64 = 3_000
    private static let unknown = "unknown"

    /// A founder has no name until another member has heard from it.
    func name(of member: Member) -> String {
        member.nodeId.isEmpty ? Self.unknown : LogText.escaped(member.nodeId)
    }

    func role(of member: Member) -> String {
        if member.leads { return Terminal.bold("leader") }
        if member.role != "voter" { return LogText.escaped(member.role) }
        if member.nodeId == nodeId { return LogText.escaped(role ?? "follower") }
        guard isLeader == true, let silence = member.silentMs ?? member.lastContactMs, silence < Self.silenceMs else {
            return Terminal.red(Self.unknown)
        }
        return "follower"
    }

    /// Whether the member is known to run, because it leads or the leader has heard from it recently.
    func isRunning(_ member: Member) -> Bool {
        member.leads || member.lastContactMs.map { $0 < Self.silenceMs } == true
    }

    /// How many entries the member is behind. A new leader assumes it has none until the member reports its position.
    func lag(of member: Member) -> String {
        if member.leads { return "" }
        if let percent = member.snapshotPercent { return "snapshot \(percent)%" }
        guard let lag = member.lag, member.matchIndex != 0 else { return Self.unknown }
        return "\(lag)"
    }

    /// The time since the leader last heard from the member.
    func contact(of member: Member) -> String {
        if member.leads { return "" }
        if let time = member.lastContactMs { return time < 1_000 ? "\(time) ms" : Terminal.red("\(time / 1_000) s") }
        guard let silence = member.silentMs, silence >= 1_000 else { return Self.unknown }
        return Terminal.red("over \(silence / 1_000) s")
    }
}

extension APIRequest {
    /// A request for a member's own report. It is not retried if the member does not respond.
    static func about(_ member: ClusterAnswer.Member, _ what: String) -> APIRequest {
        var request = APIRequest(.get, member.path + what)
        request.isPatient = false
        return request
    }
}

extension VikClient {
    /// The cluster as its leader sees it or, if the leader does not respond, as a contacted node sees it.
    func clusterStatus() async throws -> ClusterAnswer {
        var own = try await send(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self)
        // A node that is partitioned or not yet a member knows no leader, but the next endpoint may.
        for _ in endpoints.dropFirst() where own.replication && own.leaderId == nil {
            moveOn()
            let next = try await send(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self)
            // The view of a node without data would look as if the cluster had lost everything.
            if next.members?.isEmpty != true || next.leaderId != nil { own = next }
        }
        guard own.isLeader == false, let leader = own.members?.first(where: \.leads) else { return own }
        return (try? await send(.about(leader, "/status"), for: ClusterAnswer.self)) ?? own
    }
}
