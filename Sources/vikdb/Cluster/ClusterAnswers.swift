import VikClient
import VikDB

/// The answer to `GET /cluster/status`.
struct ClusterAnswer: Decodable {
    struct Member: Decodable, Comparable {
        let nodeId: String
        let address: String
        let apiUrl: String?
        let role: String
        let leads: Bool
        /// The leader alone knows these, about the others.
        let matchIndex: UInt64?
        let lag: UInt64?
        /// How long it has been silent, at most since this leader was elected; a node of version 0.2 does not say.
        let silentMs: UInt64?
        let lastContactMs: UInt64?
        let snapshotPercent: Int?

        /// By name, as lists show them.
        static func < (one: Member, other: Member) -> Bool { one.nodeId < other.nodeId }

        /// Its place in the API.
        var path: String { Self.path(of: nodeId) }

        /// The same by its name alone.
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
    let isLeader: Bool?
    let term: UInt64?
    let nodeId: String?
    let role: String?
    let leaderId: String?
    let commitIndex: UInt64?
    let members: [Member]?
    let peerSecurity: String?
    let trouble: String?
}

/// What tables say of a member. What the node that was asked cannot know is unknown; what does not apply stays empty.
extension ClusterAnswer {
    /// A member that the leader has not heard for so long may be down, or follow another leader.
    private static let silenceMs: UInt64 = 3_000
    private static let unknown = "unknown"

    func role(of member: Member) -> String {
        if member.leads { return Terminal.bold("leader") }
        if member.role != "voter" { return LogText.escaped(member.role) }
        if member.nodeId == nodeId { return LogText.escaped(role ?? "follower") }
        guard isLeader == true, let silence = member.silentMs ?? member.lastContactMs, silence < Self.silenceMs else {
            return Terminal.red(Self.unknown)
        }
        return "follower"
    }

    /// How many entries it lacks. A new leader takes it for all of them, until the member has told it better.
    func lag(of member: Member) -> String {
        if member.leads { return "" }
        if let percent = member.snapshotPercent { return "snapshot \(percent)%" }
        guard let lag = member.lag, member.matchIndex != 0 else { return Self.unknown }
        return "\(lag)"
    }

    /// How long ago the leader last heard it.
    func contact(of member: Member) -> String {
        if member.leads { return "" }
        if let time = member.lastContactMs { return time < 1_000 ? "\(time) ms" : Terminal.red("\(time / 1_000) s") }
        guard let silence = member.silentMs, silence >= 1_000 else { return Self.unknown }
        return Terminal.red("over \(silence / 1_000) s")
    }
}

extension APIRequest {
    /// What a member says of itself. If it does not answer now, nobody waits for it.
    static func about(_ member: ClusterAnswer.Member, _ what: String) -> APIRequest {
        var request = APIRequest(.get, member.path + what)
        request.isPatient = false
        return request
    }
}

extension ClusterClient {
    /// The cluster as its leader sees it, or as the node does that serves the request if the leader does not answer.
    func clusterStatus() throws(CommandFailure) -> ClusterAnswer {
        var own = try ask(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self)
        // A node that is cut off or no member yet knows no leader, but the next endpoint may.
        for _ in 1..<endpoints.count where own.replication && own.leaderId == nil {
            moveOn()
            own = try ask(APIRequest(.get, "/cluster/status"), for: ClusterAnswer.self)
        }
        guard own.isLeader == false, let leader = own.members?.first(where: \.leads) else { return own }
        do throws(CommandFailure) {
            return try ask(.about(leader, "/status"), for: ClusterAnswer.self)
        } catch {
            return own
        }
    }
}
