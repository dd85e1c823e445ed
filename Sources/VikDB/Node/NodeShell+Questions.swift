import VikWire

/// Relays client requests to another member, when the client cannot reach that member or has contacted the wrong one.
extension NodeShell {
    // MARK: At the relaying member

    /// Requests the status or metrics of the named member.
    func ask(_ subject: MemberQuestion.Subject, of nodeName: String, _ caller: Caller) {
        guard let member = core.configuration?.members.first(where: { $0.nodeName == nodeName }) else {
            return replies.append(.notAdministered(.noSuchMember(nodeName)), to: caller)
        }
        ask(subject, member.id, caller)
    }

    /// Forwards a change to the leader.
    ///
    /// - Returns: whether there is a leader that can accept it.
    func passOn(_ request: AdminRequest, _ caller: Caller) -> Bool {
        guard let leader = core.leader, leader != identity.member.id, canAsk(leader) else { return false }
        ask(.change(request), leader, caller)
        return true
    }

    private func canAsk(_ member: MemberID) -> Bool {
        openLinks.contains(member) && members.understands(.questions, member)
    }

    private func ask(_ subject: MemberQuestion.Subject, _ member: MemberID, _ caller: Caller) {
        let trouble: String? =
            if phase != .running {
                Self.stopping
            } else if !openLinks.contains(member) {
                "the member is not connected"
            } else if !members.understands(.questions, member) {
                "the member runs an older version that cannot be queried through this node"
            } else if !questions.hasRoom {
                "too many requests are waiting for other members"
            } else {
                nil
            }
        if let trouble { return replies.append(.notAdministered(.notReady(trouble)), to: caller) }
        let isChange = if case .change = subject { true } else { false }
        let deadline =
            now + UInt64(isChange ? options.requestWaitTicks : min(options.requestWaitTicks, options.memberAnswerTicks))
        if let question = questions.add(subject, to: member, deadline: deadline, caller) {
            peers.send(.memberQuestion(question), to: member)
        }
    }

    func receive(_ answer: MemberAnswer, from member: MemberID) {
        if let violation = questions.finish(answer, from: member, &replies) { refuse(member, violation) }
    }

    // MARK: At the target member

    /// Only changes arrive here. ``NodeLoop`` answers the other questions, which do not need the shell.
    func receive(_ question: MemberQuestion, from member: MemberID) {
        guard case .change(let request) = question.subject else { return }
        events.passesOn(request, from: member)
        let sink = MemberSink(lanes) { .repliedToQuestions(member, $0) }
        administer(request, passesOn: false, Caller(sink, token: question.id))
    }

    func reply(_ replies: [Reply], toQuestionsBy member: MemberID) {
        for reply in replies {
            let outcome: MemberAnswer.Outcome =
                switch reply.outcome {
                case .administered(let index): .changed(index)
                // The relaying member has better information about the leader.
                case .notAdministered(.notLeader): .notChanged(.notLeader(leader: nil))
                case .notAdministered(let refusal): .notChanged(refusal)
                default: .unknown
                }
            peers.send(.memberAnswer(MemberAnswer(id: reply.token, outcome)), to: member)
        }
    }
}
