import VikService
import VikWire

extension Response {
    /// `GET /cluster/check`.
    static func check(_ status: CheckStatus) -> Response {
        let summary = status.summary
        return .success(capacity: 1_024) { json in
            json.field("result", summary.result.rawValue)
            json.field("summary", summary.text)
            json.field("version", summary.index)
            json.field("interval_seconds", status.interval.wholeSeconds)
            if let age = summary.age { json.field("age_seconds", age) }
            json.objects("members", summary.rows) { $0.write($1) }
            guard let difference = summary.difference else { return }
            json.object("difference") { json in
                json.field("version", difference.index)
                json.objects("groups", difference.groups) { $0.field("members", strings: $1) }
            }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func write(_ row: CheckSummary.Row) {
        field("node_id", row.name)
        field("percent", row.run.isPending ? row.run.percent : 100)
        object("files") { json in
            json.write(row.run.files)
            json.objects("damage", row.damage) { json, damage in
                json.field("file", damage.file)
                if let offset = damage.offset { json.field("offset", offset) }
                json.field("reason", damage.fullReason)
            }
        }
        object("state") { json in
            json.write(row.run.state)
            json.field("hash", ifPresent: row.hash.map { String($0, radix: 16, width: 16) })
        }
    }

    private mutating func write(_ outcome: CheckRun.Outcome) {
        switch outcome {
        case .pending: field("status", "pending")
        case .done: field("status", "checked")
        case .skipped(let reason):
            field("status", "not_checked")
            field("reason", reason)
        }
    }
}
