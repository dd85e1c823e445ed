import NIOCore
import VikWire

/// `GET /cluster/log`.
struct LogPageHandler: RequestHandler {
    private var after: LogIndex?
    private var parameters: ReadParameters = ReadParameters()

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(["after"] + ReadParameters.names)
        while let parameter = try names.next(in: query) {
            if parameter.name == "after" { after = try parameter.index() } else { try parameters.note(parameter) }
        }
    }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try context.require(.archive)
        return .read(.log(after: after), context.readOptions(parameters)) { read, _ throws(HTTPFailure) in
            guard let run = read.value else {
                throw HTTPFailure(
                    .gone, "this node's log no longer has those entries; try another node, or take a backup")
            }
            var response = Response(.ok, bodyCapacity: EntryRun.headerBytes + run.byteCount)
            response.content = .backup(read.index)
            run.write(into: &response.body, compresses: false)
            return .respond(response)
        }
    }
}

/// `GET /cluster/archive`.
struct ArchiveStatusHandler: RequestHandler {
    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        let archive = try context.require(.archive).archive
        var response = Response(.ok)
        response.write(#"{"success":true,"archive":"#)
        if let archive {
            response.write(#"{"index":"#)
            response.write(archive.index)
            response.write(#","lag_seconds":"#)
            response.write(archive.lagSeconds)
            response.write("}}")
        } else {
            response.write("null}")
        }
        return .respond(response)
    }
}

/// `PUT /cluster/archive`.
struct ArchiveReportHandler: RequestHandler {
    private let cluster: ClusterID
    private let through: LogIndex

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var (names, cluster, through) = (QueryParameters(["cluster", "through"]), ClusterID?.none, LogIndex?.none)
        while let parameter = try names.next(in: query) {
            if parameter.name == "through" {
                through = try parameter.index()
            } else {
                cluster = ClusterID(String(decoding: parameter.value, as: UTF8.self))
            }
        }
        guard let cluster, let through else {
            throw .malformed(
                "expected the query ?cluster=ID&through=INDEX, with the cluster's id in hexadecimal")
        }
        (self.cluster, self.through) = (cluster, through)
    }

    var subject: AuditRecord.Subject? { .change("archived through \(through)") }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try context.require(.archive)
        return .read(.nothing, .linearizable) { [cluster, through] read, context throws(HTTPFailure) in
            // A wrong report would silence the alert for writes that no archive has.
            guard NodeStatus.token(of: cluster) == context.host.status.clusterToken, through <= read.index else {
                throw HTTPFailure(.conflict, "that archive is of another cluster, or has entries that this one lacks")
            }
            return .write(.archived(through: through), context)
        }
    }
}

/// `DELETE /cluster/archive`.
struct StopMonitoringHandler: RequestHandler {
    var subject: AuditRecord.Subject? { .change("stop monitoring the archive") }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try context.require(.archive)
        return .write(.stopMonitoring, context)
    }
}

extension RequestStep {
    fileprivate static func write(_ command: ArchiveCommand, _ context: RequestContext) -> RequestStep {
        var proposal = context.forwarding(Proposal(command))
        proposal.mayBeResent = true
        return .write(proposal) { written, _ in .respond(.changed(index: written.version)) }
    }
}
