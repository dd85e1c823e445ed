import VikWire

extension ClientRequest {
    /// Records the request's outcome in the audit log, if it is subject to auditing.
    func audit(by client: AuditRecord.Client, _ status: HTTPStatus?, because reason: String?) {
        guard let log = context.host.auditLog else { return }
        let isAlwaysAudited = endpoint.isForOperators || endpoint.traits.contains(.isAudited)
        let isDenied = status == .forbidden || access?.denial != nil
        // A transaction that only reads succeeds without acting, and is no write.
        let isAuditedWrite = log.includesWrites && endpoint.isWrite && (hasActed || status != .ok)
        guard isAlwaysAudited || isDenied || isAuditedWrite else { return }
        var record = AuditRecord(
            client: client, requester: access?.actor ?? .anonymous, method: method, path: endpoint.path,
            subject: handler.subject, status: status, reason: reason)
        // A stream may be denied after its head was sent.
        if let denial = access?.denial, status == .ok || status == nil {
            record.status = denial.status
            record.reason = denial.message
        }
        // Anybody can send a request that is rejected before it acts, so the lines for those are limited.
        if !hasActed || access?.denial != nil {
            let host = context.host
            guard let omitted = host.accessLog.admitAuditLine(of: record.requester, from: client.address, at: host.now)
            else { return }
            record.omitted = omitted
            record.reason = record.reason.map { String($0.prefix(AccessLog.maxReasonCharacters)) }
        }
        log.write(record)
    }
}
