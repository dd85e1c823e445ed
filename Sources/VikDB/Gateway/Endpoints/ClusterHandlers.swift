import NIOCore
import VikWire

/// Handles requests that need only the node's published status.
struct StatusHandler: RequestHandler {
    private let response: @Sendable (any RequestHost) -> Response

    init(_ response: @escaping @Sendable (any RequestHost) -> Response) {
        self.response = response
    }

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        response(context.host)
    }
}

extension Response {
    static func metrics(of host: any RequestHost) -> Response {
        let metrics = MetricsText(
            host.status, host.service.counters, host.service.metrics, droppedAuditLines: host.auditLog?.droppedLines)
        return .lines(metrics.text)
    }
}

/// `GET /cluster/members/:id/status` and `…/metrics`: a member's own report.
struct MemberHandler: RequestHandler {
    let question: MemberQuestion.Subject
    let nodeName: String

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let host = context.host
        let status = host.status
        guard nodeName == status.nodeID, status.isReplicated else {
            context.ask(question, of: nodeName)
            return nil
        }
        return question == .status ? .clusterStatus(status) : .metrics(of: host)
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        switch outcome {
        case .told(let text): return .text(of: text, isJSON: question == .status)
        case .notAdministered(let refusal): throw .silentMember(refusal)
        default: preconditionFailure("the node replied to another kind of request")
        }
    }
}

/// Handles membership changes, leadership transfers and maintenance of this node.
struct AdministrationHandler: RequestHandler {
    private let route: AdminRoute
    /// Refined once the body has been read.
    private(set) var subject: AuditRecord.Subject?

    init(_ route: AdminRoute) {
        self.route = route
        switch route {
        case .remove(let nodeName), .promote(let nodeName): subject = .member(nodeName)
        case .setMember, .transferLeadership, .mergeTables: break
        }
    }

    mutating func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let request = try AdminBody.request(route, body)
        if context.host.auditLog != nil { subject = AuditRecord.Subject(request) ?? subject }
        context.administer(request)
        return nil
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        switch outcome {
        case .administered(let index): return .administered(index: index)
        case .notAdministered(let refusal):
            throw .admin(refused: refusal, at: context.host.options.adminAccess, redirect: context.redirection)
        default: preconditionFailure("the node replied to another kind of request")
        }
    }
}

/// `GET /cluster/state-hash`.
struct StateHashHandler: RequestHandler {
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        context.read(.stateHash, parameters)
        return nil
    }

    func answer(to outcome: Reply.Outcome, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        guard case .answered(.stateHash(let hash), let index) = outcome else {
            preconditionFailure("the node replied to another kind of request")
        }
        return .stateHash(hash, index: index)
    }
}

/// `GET /cluster/backup`, whose response is streamed.
struct BackupHandler: RequestHandler {
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: inout RequestContext) throws(HTTPFailure) -> Response? {
        let isStale = parameters.consistency ?? context.host.options.readConsistency == .stale
        context.read(.stream(.begin(.backup(isStale: isStale))), parameters)
        return nil
    }

    func head(at index: LogIndex) -> Response {
        var head = Response(.ok, bodyCapacity: 0)
        head.content = .backup(index)
        return head
    }
}
