import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Prints the files in a log directory.
extension FileDump {
    func segment() throws(StorageError) {
        let header = try LogSegment(from: file, number: nil)
        out("log segment \(header.number), format \(LogSegment.version), \(header.size) bytes")
        out("the oldest segment of the log is \(header.oldest), the one before this ends at \(header.predecessorEnd)")
        out("the log follows entry \(header.base.index) of term \(header.base.term)")
        var reader = LogRecordReader(
            file: file, segment: header.number, from: LogSegment.headerBytes, limit: header.size,
            windowBytes: LogScan.windowBytes)
        var shown = 0
        var hidden = 0
        reading: while true {
            let offset = reader.offset
            switch try reader.next() {
            case .record(let record):
                try show(record, &shown, &hidden)
            case .end:
                more(hidden, of: "entries")
                out("offset \(offset): no record follows")
                break reading
            case .damaged(let reason):
                more(hidden, of: "entries")
                out("offset \(offset): no intact record: \(reason)")
                break reading
            }
        }
    }

    private func show(_ record: LogRecord, _ shown: inout Int, _ hidden: inout Int) throws(StorageError) {
        let entries = try record.entries(path: file.path)
        guard entries.isEmpty || !isBeyondLimit(shown) else {
            hidden += entries.count
            return
        }
        let kind =
            switch record.kind {
            case .entries: "entries"
            case .endMark: "the mark of a clean close"
            }
        out(
            "offset \(record.position.offset): \(kind), \(record.end - record.position.offset) bytes, durable to "
                + "\(record.durable)")
        for entry in entries {
            guard !isBeyondLimit(shown) else {
                hidden += 1
                continue
            }
            shown += 1
            show(entry)
        }
    }

    private func show(_ entry: Entry) {
        let author = entry.author.map { ", by token \($0)" } ?? ""
        let start = "  entry \(entry.index), term \(entry.term)\(author): "
        do throws(WireError) {
            try showPayload(of: entry, after: start)
        } catch {
            out("\(Self.unreadableText(of: entry.kind, after: start)): \(error)")
        }
    }

    /// The start of the line for a payload that cannot be decoded. Commands and transactions have printed their first
    /// line by then.
    private static func unreadableText(of kind: EntryKind, after start: String) -> String {
        switch kind {
        case .command: "    the rest is unreadable"
        case .transaction, .noOp: "    unreadable"
        case .configuration: start + "unreadable configuration"
        case .clock: start + "unreadable clock entry"
        case .lease: start + "unreadable lease command"
        case .token: start + "unreadable token command"
        case .history: start + "unreadable history command"
        case .archive: start + "unreadable archive command"
        case .cleanup: start + "unreadable cleanup entry"
        }
    }

    /// - Parameter start: the beginning of the entry's first line.
    private func showPayload(of entry: Entry, after start: String) throws(WireError) {
        switch entry.kind {
        case .noOp:
            out(start + "no-op")
        case .configuration:
            let configuration = try Configuration(from: entry.payload)
            out(start + "configuration of cluster \(configuration.clusterID), level \(configuration.level)")
            for member in configuration.members {
                let name = quoted(member.nodeName.utf8)
                out("    \(member.role) \(member.id) \(name) at \(member.address), store \(member.store)")
            }
        case .command:
            out(start + "command, \(count(entry.payload.readableBytes, "byte"))")
            try Command.forEachOperation(in: entry.payload) { _, key, value in
                if let value {
                    out("    put \(quoted(key)) \(quoted(value))")
                } else {
                    out("    delete \(quoted(key))")
                }
            }
        case .transaction:
            out(start + "transaction, \(count(entry.payload.readableBytes, "byte"))")
            show(try Transaction(from: entry.payload))
        case .clock:
            let clock = try ClockEntry(from: entry.payload)
            out(start + "clock, the leader has served for \(clock.served.milliseconds) ms")
            for deadline in clock.due { out("    ends \(text(of: deadline))") }
        case .lease:
            out(start + Self.summary(of: try LeaseCommand(from: entry.payload)))
            var payload = entry.payload
            let (principal, key) = try LeaseCommand.removePrefixes(from: &payload)
            show(principal, key)
        case .token: out(start + "\(try TokenCommand(from: entry.payload))")
        case .history: out(start + Self.summary(of: try HistoryCommand(from: entry.payload)))
        case .archive: out(start + Self.summary(of: try ArchiveCommand(from: entry.payload)))
        case .cleanup:
            let ranges = try CleanupEntry(from: entry.payload).ranges
            out(start + "remove stale records from \(count(ranges.count, "range"))")
            for range in ranges { out("    \(quoted(range.first)) through \(quoted(range.last))") }
        }
    }

    private static func summary(of command: LeaseCommand) -> String {
        switch command {
        case .grant(let ttl): "grant a lease of \(ttl.milliseconds) ms"
        case .grantChosen(let etcdID, let ttl):
            "grant a lease of \(ttl.milliseconds) ms with the etcd id \(Int64(bitPattern: etcdID))"
        case .renew(let leases): "renew leases \(leases.map(String.init).joined(separator: ", "))"
        case .end(let lease): "end lease \(lease)"
        }
    }

    private static func summary(of command: HistoryCommand) -> String {
        switch command {
        case .label(let time, let limit): "time \(WallClock.text(of: time)), keep \(limit) labels"
        case .runLabel(let time, let limit, let cause):
            "time \(WallClock.text(of: time)) (\(cause)), keep \(limit) labels"
        case .forget(let index): "forget the states before entry \(index)"
        case .compact(let index): "compact the revisions before \(index)"
        }
    }

    private static func summary(of command: ArchiveCommand) -> String {
        switch command {
        case .archived(let index, let backup): "archived through entry \(index)" + (backup?.dumpSuffix ?? "")
        case .withdrawn: "the archive has lost files"
        case .stopMonitoring: "stop monitoring the archive"
        }
    }

    private func show(_ principal: Principal?, _ key: IdempotencyKey?) {
        if let principal { out("    by token \(principal.token)") }
        if let key { out("    once, idempotency key \(quoted(key.bytes))") }
    }

    private func show(_ transaction: Transaction) {
        show(transaction.principal, transaction.idempotencyKey)
        for condition in transaction.conditions {
            let test =
                switch condition.test {
                case .number(let number, let comparison, let operands):
                    "\(number) \(comparison) \(operands.map(String.init).joined(separator: ", "))"
                case .value(let comparison, let value): "value \(comparison) \(quoted(value))"
                case .counter(let comparison, let number): "number \(comparison) \(number)"
                }
            let end = condition.end.map { $0.isEmpty ? " and on" : " up to \(quoted($0))" } ?? ""
            out("    if \(quoted(condition.key))\(end) has \(test)")
        }
        for (word, operations) in [("then", transaction.then), ("else", transaction.otherwise)] {
            for operation in operations {
                switch operation {
                case .put(let key, let value, let lifetime):
                    out("    \(word) put \(quoted(key)) \(quoted(value))" + text(of: lifetime))
                case .delete(let key): out("    \(word) delete \(quoted(key))")
                case .increment(let key, let amount, let ttl):
                    let lifetime = ttl.map { ", if new for \($0.milliseconds) ms" } ?? ""
                    out("    \(word) increment \(quoted(key)) by \(amount)" + lifetime)
                case .touch(let key, let ttl, let version):
                    let condition = version.map { " at version \($0)" } ?? ""
                    out("    \(word) touch \(quoted(key))\(condition) for \(ttl.milliseconds) ms")
                case .deleteRange(let start, let end, let limit):
                    let amount = limit.map { "the first \($0)" } ?? "all"
                    let bound = end.isEmpty ? "the end" : "before \(quoted(end))"
                    out("    \(word) delete \(amount) from \(quoted(start)) to \(bound)")
                }
            }
        }
    }

    private func text(of lifetime: Lifetime) -> String {
        switch lifetime {
        case .unlimited: ""
        case .limited(let ttl): " for \(ttl.milliseconds) ms"
        case .leased(let lease): " with lease \(lease)"
        case .kept: " keeping its expiry"
        }
    }

    func hardState() throws(StorageError) {
        out("hard state, format \(HardStateFile.version), two slots of two copies")
        let copies = try HardStateFile.copies(in: file)
        for (number, copy) in copies.enumerated() {
            let start = "offset \(HardStateFile.offset(copy: number)): "
            guard let copy else {
                out(start + "damaged")
                continue
            }
            out(
                start + "save \(copy.sequence), term \(copy.state.term), vote \(copy.state.vote), commit index "
                    + "\(copy.state.commit), log durable to \(copy.logDurable)")
        }
        out("save \(try HardStateFile.newest(of: copies, path: file.path).sequence) is current")
    }

    func identity() throws(StorageError) {
        out("store \(try LockedStore.read(file))")
    }
}

extension FullBackupReport {
    var dumpSuffix: String {
        let due = nextDue.map { ", the next due \(WallClock.text(of: $0))" } ?? ""
        return ", with a full backup of entry \(index) taken \(WallClock.text(of: time))\(due)"
    }
}
