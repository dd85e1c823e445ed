import Testing
import VikTestSupport

/// Membership operations, as an operator performs them.
extension ClusterProcess {
    func add(_ node: NodeProcess, at port: Int, asVoter isVoter: Bool = true) throws {
        let body = #"{"node_id":"\#(node.nodeName)","address":"127.0.0.1:\#(port)","voter":\#(isVoter)}"#
        var answer = try change("POST", "members", body, at: waitForLeader())
        // An election leaves the outcome unknown. The next leader then either makes the change or already has it.
        if answer.status == 503 {
            answer = try change("POST", "members", body, at: waitForLeader())
            if answer.status == 409, answer.text.contains("is already at") { return }
        }
        try #require(answer.status == 200, "\(answer.text)")
    }

    /// A member added as a voter is promoted automatically.
    func waitForVoter(_ node: NodeProcess) throws {
        let start = monotonicNanoseconds()
        _ = try poll(for: "\(node.nodeName) a voter; its log:\n\(node.log)") {
            let members = try? waitForLeader().members()
            return members?.first { $0.nodeId == node.nodeName }?.role == "voter" ? true : nil
        }
        print("\(node.nodeName) is a voter after \(milliseconds(secondsSince(start))) ms")
    }

    func remove(_ node: NodeProcess, at leader: NodeProcess) throws -> HTTPAnswer {
        try change("DELETE", "members/\(node.nodeName)", at: leader)
    }

    /// Retries on 503, which the leader returns while another change is pending or before its first commit. Follows
    /// redirects, since `leader` may have lost its office.
    private func change(
        _ method: String, _ path: String, _ body: String? = nil, at leader: NodeProcess
    ) throws -> HTTPAnswer {
        var target = leader
        return try poll(for: "\(method) \(path) answered") { () throws -> HTTPAnswer? in
            let answer = try target.administer(method, path, body)
            if answer.status == 307, let next = RecordingClient.redirected(answer, in: self) {
                target = nodes[next]
                return nil
            }
            return try answer.status == 503 && answer.json().outcome == nil ? nil : answer
        }
    }

    /// Makes `node` the leader, retrying if a transfer fails or another node wins.
    func moveOffice(to node: NodeProcess) throws {
        var last = ""
        _ = try poll(everyMilliseconds: 100, for: "\(node.nodeName) leading: \(last)") {
            let leader = try waitForLeader()
            if leader === node { return true }
            last = try leader.handOver(to: node).text
            return node.status()?.isLeader == true ? true : nil
        }
    }
}
