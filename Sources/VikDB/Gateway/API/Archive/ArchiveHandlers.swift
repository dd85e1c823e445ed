import NIOCore
import VikService
import VikWire

/// `GET /cluster/log`.
struct LogPageHandler: RequestHandler {
    private var after: LogIndex?
    private var parameters = ReadParameters()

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
        let status: NodeStatus = try context.require(.archive)
        let response = Response.success { json in
            if let time = status.unarchivedTime { json.field("unarchived_seconds", time.wholeSeconds) }
            guard let archive = status.archive else { return json.nullField("archive") }
            json.object("archive") { json in
                json.field("index", archive.index)
                json.field("lag_seconds", archive.lag.wholeSeconds)
                guard let backup = archive.fullBackup else { return }
                json.field("full_backup_age_seconds", backup.age.wholeSeconds)
                json.field("full_backup_overdue_seconds", backup.overdue.wholeSeconds)
            }
        }
        return .respond(response)
    }
}

/// `PUT /cluster/archive`.
struct ArchiveReportHandler: RequestHandler {
    private let cluster: ClusterID
    private let through: LogIndex
    private let command: ArchiveCommand

    init(query: Span<UInt8>) throws(HTTPFailure) {
        var names = QueryParameters(["cluster", "through", "backup", "backup_time", "backup_due", "lost"])
        var cluster: ClusterID?
        var indexes: [String: LogIndex] = [:]
        var times: [String: UnixTime] = [:]
        var isLost = false
        while let parameter = try names.next(in: query) {
            switch parameter.name {
            case "cluster": cluster = ClusterID(String(decoding: parameter.value, as: UTF8.self))
            case "through", "backup": indexes[parameter.name] = try parameter.index()
            case "lost": isLost = try parameter.flag()
            default: times[parameter.name] = try Self.time(in: parameter)
            }
        }
        guard let cluster, let through = indexes["through"] else {
            throw .malformed(
                "expected the query ?cluster=ID&through=INDEX, with the cluster's id in hexadecimal")
        }
        var backup: FullBackupReport?
        if indexes["backup"] != nil || !times.isEmpty {
            guard let index = indexes["backup"], index <= through, let time = times["backup_time"] else {
                throw .malformed("expected both backup_time and backup, which is an index no higher than through")
            }
            backup = FullBackupReport(index: index, time: time, nextDue: times["backup_due"])
        }
        let reportsProgress = through != 0 || backup != nil
        if isLost, reportsProgress {
            throw .malformed("lost=true needs through=0, and no backup")
        }
        self.cluster = cluster
        self.through = through
        command = isLost ? .withdrawn : .archived(through: through, backup: backup)
    }

    private static func time(in parameter: QueryParameters.Parameter) throws(HTTPFailure) -> UnixTime {
        let digits = String(decoding: parameter.value, as: UTF8.self)
        guard let seconds = UInt64(digits), String(seconds) == digits, seconds <= UnixTime.latest.seconds else {
            throw .malformed("parameter \"\(parameter.name)\" is not a time, expected the seconds since 1970")
        }
        return UnixTime(seconds: seconds)
    }

    var subject: AuditRecord.Subject? { .change("archived through \(through)") }

    func serve(_ body: ByteBuffer, _ context: RequestContext) throws(HTTPFailure) -> RequestStep {
        try context.require(command.level)
        return .read(.nothing, .linearizable) { [cluster, through, command] read, context throws(HTTPFailure) in
            // A wrong report would silence the alert for writes that no archive has.
            let isThisCluster = NodeStatus.fingerprint(of: cluster) == context.host.status.clusterFingerprint
            guard isThisCluster, through <= read.index else {
                throw HTTPFailure(.conflict, "that archive is of another cluster, or has entries that this one lacks")
            }
            return .write(command, context)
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
        var write: Write = context.forwarding(.archive(command))
        write.mayBeResent = true
        return .write(write) { written, _ in .respond(.changed(index: written.version)) }
    }
}
