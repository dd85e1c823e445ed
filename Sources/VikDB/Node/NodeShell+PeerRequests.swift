import VikPlatform
import VikService
import VikStorage
import VikWire

/// Relays client requests to another member, when the client cannot reach that member or has contacted the wrong one.
extension NodeShell {
    // MARK: At the relaying member

    /// Requests the status or metrics of the named member.
    func requestReport(_ subject: PeerRequest.Subject, of nodeName: String, _ caller: Caller<ReportOutcome>) {
        let listed = core.configuration?.members.first { $0.nodeName == nodeName }?.id
        // Before the first election, founders know each other's names only from handshakes.
        let founder = ClusterDiscovery.logNamesMembers(core) ? nil : links.peers.first { $0.nodeName == nodeName }?.id
        guard let member = listed ?? founder else {
            return replies.append(.noReport(.noSuchMember(nodeName)), to: caller)
        }
        if let obstacle = obstacle(toAsking: member) { return replies.append(.noReport(obstacle), to: caller) }
        let deadline = now + min(options.requestWait, options.peerReplyTimeout)
        if let request = peerRequests.add(subject, to: member, deadline: deadline, caller) {
            peers.send(.peerRequest(request), to: member)
        }
    }

    /// Forwards a change to the leader.
    ///
    /// - Returns: whether there is a leader that can accept it.
    func forward(_ change: AdminRequest, _ stamp: AuthorizationStamp, _ caller: Caller<AdminOutcome>) -> Bool {
        guard let leader = core.leader, leader != identity.member.id, openLinks.contains(leader) else { return false }
        if let obstacle = obstacle(toAsking: leader) {
            replies.append(.notChanged(obstacle), to: caller)
        } else {
            let deadline = now + options.requestWait
            var request = peerRequests.add(change, to: leader, deadline: deadline, caller)
            request.stamp = stamp
            peers.send(.peerRequest(request), to: leader)
        }
        return true
    }

    private func obstacle(toAsking member: MemberID) -> AdminRejection? {
        if phase != .running { return .notReady(Rejection.stoppingReason) }
        if !openLinks.contains(member) { return .notReady("the member is not connected") }
        return peerRequests.hasRoom ? nil : .notReady("too many requests are waiting for other members")
    }

    func receive(_ reply: PeerReply, from member: MemberID, store: StoreID) {
        if case .checkReport(let report) = reply.outcome { receive(report, from: member, store: store) }
        if let violation = peerRequests.finish(reply, from: member, &replies) { reject(member, violation) }
    }

    // MARK: At the target member

    /// ``NodeLoop`` serves the other reports, which do not need the shell.
    func receive(_ request: PeerRequest, from member: MemberID) {
        if request.subject == .checkReport {
            return peers.send(.peerReply(PeerReply(id: request.id, .checkReport(ownCheckReport))), to: member)
        }
        guard case .change(let change) = request.subject else { return }
        let token = request.stamp.token
        events.receivedForwarded(
            change, from: member,
            token: token == .root ? "(its root token)" : lanes.engine.stateMachine.tokens.name(of: token))
        let sink = ReplySink<AdminOutcome> { [lanes] in lanes.post(.peer(.forwardedChangesEnded(member, $0))) }
        administer(change, forwards: false, request.stamp, Caller(sink, requestID: request.id))
    }

    func reply(_ replies: [Reply<AdminOutcome>], toForwardedBy member: MemberID) {
        for reply in replies {
            let outcome: PeerReply.Outcome =
                switch reply.outcome {
                case .changed(let index): .changed(index)
                // The relaying member has better information about the leader.
                case .notChanged(.notLeader): .notChanged(.notLeader(leader: nil))
                case .notChanged(let rejection): .notChanged(rejection)
                case .unknown: .unknown
                }
            peers.send(.peerReply(PeerReply(id: reply.requestID, outcome)), to: member)
        }
    }
}
