import NIOCore
import VikService
import VikWire

/// `GET /cluster/members/:id/status` and `…/metrics`: a member's own report.
struct MemberReportHandler: RequestHandler {
    let topic: PeerRequest.Subject
    let nodeName: String

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep {
        let status = context.host.status
        if nodeName == status.nodeID, status.isReplicated {
            return .respond(topic == .status ? .clusterStatus(status) : .metrics(of: context.host))
        }
        return .report(topic, of: nodeName) { outcome, _ throws(HTTPFailure) in
            switch outcome {
            case .report(let text): return .respond(.text(of: text, isJSON: topic == .status))
            case .noReport(let rejection): throw .silentMember(rejection)
            }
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
        case .setMember, .transferLeadership, .mergeTables, .check: break
        }
    }

    mutating func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let request = try AdminBody.request(route, body)
        if context.host.auditLog != nil { subject = AuditRecord.Subject(request) ?? subject }
        return .administer(request, forwards: context.mayBeForwarded) { outcome, context throws(HTTPFailure) in
            .respond(.changed(index: try outcome.index(context)))
        }
    }
}

extension AdminOutcome {
    /// The index at which the change took effect.
    ///
    /// - Throws: the response if it did not, or may not have.
    func index(_ context: RequestContext) throws(HTTPFailure) -> LogIndex {
        switch self {
        case .changed(let index): return index
        case .notChanged(let rejection):
            throw .admin(rejected: rejection, at: context.host.options.adminAccess, redirect: context.redirection)
        case .unknown(let reason): throw .admin(unknown: reason)
        }
    }
}

/// `GET /cluster/state-hash`.
struct StateHashHandler: RequestHandler {
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep {
        .read(.stateHash, context.readOptions(parameters)) { read, _ in
            .respond(.stateHash(read.value, index: read.index))
        }
    }
}

/// `GET /cluster/backup`, whose response is streamed.
struct BackupHandler: RequestHandler {
    let parameters: ReadParameters

    func serve(_ body: ByteBuffer, _ context: RequestContext) -> RequestStep {
        .backUp(context.readOptions(parameters)) { index in
            var head = Response(.ok, bodyCapacity: 0)
            head.content = .backup(index)
            return head
        }
    }
}
