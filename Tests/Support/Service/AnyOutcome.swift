import NIOCore
import VikService
import VikTestSupport
import VikWire

/// The outcome of a request of any kind, for tests that keep all their requests in one table.
package enum AnyOutcome: Sendable {
    case written(version: LogIndex, result: CommandResult)
    case notApplied(Rejection)
    case unknown(UnknownReason)
    case served(QueryResult, index: LogIndex)
    case notServed(Rejection)
    case changed(index: LogIndex)
    /// Also stands for a missing report.
    case notChanged(AdminRejection)
    case report(ByteBuffer)
    case part(BackupPart, index: LogIndex)
}

/// Receives the replies to requests of all kinds. Thread-safe.
package struct AnySink: Sendable {
    private let writes: ReplySink<WriteOutcome>
    private let reads: ReplySink<ReadOutcome>
    private let changes: ReplySink<AdminOutcome>
    private let reports: ReplySink<ReportOutcome>
    private let backups: ReplySink<BackupOutcome>

    package init(abandoned: AbandonedRequests? = nil, _ receive: @escaping @Sendable (Reply<AnyOutcome>) -> Void) {
        func sink<Outcome>(_ convert: @escaping @Sendable (Outcome) -> AnyOutcome) -> ReplySink<Outcome> {
            ReplySink(abandoned: abandoned) { replies in
                for reply in replies { receive(Reply(requestID: reply.requestID, outcome: convert(reply.outcome))) }
            }
        }
        writes = sink {
            switch $0 {
            case .written(let version, let result): .written(version: version, result: result)
            case .notApplied(let rejection): .notApplied(rejection)
            case .unknown(let reason): .unknown(reason)
            }
        }
        reads = sink {
            switch $0 {
            case .served(let result, let index): .served(result, index: index)
            case .notServed(let rejection): .notServed(rejection)
            }
        }
        changes = sink {
            switch $0 {
            case .changed(let index): .changed(index: index)
            case .notChanged(let rejection): .notChanged(rejection)
            case .unknown(let reason): .unknown(reason)
            }
        }
        reports = sink {
            switch $0 {
            case .report(let text): .report(text)
            case .noReport(let rejection): .notChanged(rejection)
            }
        }
        backups = sink {
            switch $0 {
            case .part(let part, let index): .part(part, index: index)
            case .notServed(let rejection): .notServed(rejection)
            }
        }
    }

    package func caller(_ requestID: UInt64) -> Caller<WriteOutcome> { Caller(writes, requestID: requestID) }
    package func caller(_ requestID: UInt64) -> Caller<ReadOutcome> { Caller(reads, requestID: requestID) }
    package func caller(_ requestID: UInt64) -> Caller<AdminOutcome> { Caller(changes, requestID: requestID) }
    package func caller(_ requestID: UInt64) -> Caller<ReportOutcome> { Caller(reports, requestID: requestID) }
    package func caller(_ requestID: UInt64) -> Caller<BackupOutcome> { Caller(backups, requestID: requestID) }
}

/// The reply to each request.
package struct ReplyRecorder: Sendable {
    private let replies = Shared<[UInt64: AnyOutcome]>([:])
    package let abandoned = AbandonedRequests()
    package let sink: AnySink

    package init() {
        sink = AnySink(abandoned: abandoned) { [replies] reply in
            replies.change {
                precondition($0.updateValue(reply.outcome, forKey: reply.requestID) == nil, "a second reply")
            }
        }
    }

    package var outcomes: [UInt64: AnyOutcome] { replies.value }
}
