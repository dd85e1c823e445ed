import NIOCore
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
        var (shown, hidden) = (0, 0)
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
        let start = "  entry \(entry.index), term \(entry.term)\(entry.author.map { ", by token \($0)" } ?? ""): "
        switch entry.kind {
        case .noOp:
            out(start + "no-op")
        case .configuration:
            do throws(WireError) {
                let configuration = try Configuration(from: entry.payload)
                out(start + "configuration of cluster \(configuration.clusterID), level \(configuration.level)")
                for member in configuration.members {
                    out(
                        "    \(member.role) \(member.id) \(quoted(member.nodeName.utf8)) at \(member.address), store "
                            + "\(member.store)")
                }
            } catch {
                out(start + "unreadable configuration: \(error)")
            }
        case .command:
            out(start + "command, \(count(entry.payload.readableBytes, "byte"))")
            do throws(WireError) {
                try Command.forEachOperation(in: entry.payload) { _, key, value in
                    out(value.map { "    put \(quoted(key)) \(quoted($0))" } ?? "    delete \(quoted(key))")
                }
            } catch {
                out("    the rest is unreadable: \(error)")
            }
        case .transaction:
            out(start + "transaction, \(count(entry.payload.readableBytes, "byte"))")
            do throws(WireError) {
                show(try Transaction(from: entry.payload))
            } catch {
                out("    unreadable: \(error)")
            }
        case .clock:
            do throws(WireError) {
                let clock = try ClockEntry(from: entry.payload)
                out(start + "clock, the leader has served for \(clock.served) ms")
                for deadline in clock.due { out("    ends \(text(of: deadline))") }
            } catch {
                out(start + "unreadable clock entry: \(error)")
            }
        case .lease:
            do throws(WireError) {
                switch try LeaseCommand(from: entry.payload) {
                case .grant(let milliseconds): out(start + "grant a lease of \(milliseconds) ms")
                case .grantChosen(let etcdID, let milliseconds):
                    out(start + "grant a lease of \(milliseconds) ms with the etcd id \(Int64(bitPattern: etcdID))")
                case .renew(let leases): out(start + "renew leases \(leases.map(String.init).joined(separator: ", "))")
                case .end(let lease): out(start + "end lease \(lease)")
                }
                var payload = entry.payload
                let (principal, key) = try LeaseCommand.removePrefixes(from: &payload)
                show(principal, key)
            } catch {
                out(start + "unreadable lease command: \(error)")
            }
        case .token:
            do throws(WireError) {
                out(start + "\(try TokenCommand(from: entry.payload))")
            } catch {
                out(start + "unreadable token command: \(error)")
            }
        case .history:
            do throws(WireError) {
                switch try HistoryCommand(from: entry.payload) {
                case .label(let time, let limit): out(start + "time \(WallClock.text(of: time)), keep \(limit) labels")
                case .runLabel(let time, let limit, let cause):
                    out(start + "time \(WallClock.text(of: time)) (\(cause)), keep \(limit) labels")
                case .forget(let index): out(start + "forget the states before entry \(index)")
                case .compact(let index): out(start + "compact the revisions before \(index)")
                }
            } catch {
                out(start + "unreadable history command: \(error)")
            }
        case .archive:
            do throws(WireError) {
                switch try ArchiveCommand(from: entry.payload) {
                case .archived(let index, let backup):
                    out(start + "archived through entry \(index)" + (backup?.dumpSuffix ?? ""))
                case .withdrawn: out(start + "the archive has lost files")
                case .stopMonitoring: out(start + "stop monitoring the archive")
                }
            } catch {
                out(start + "unreadable archive command: \(error)")
            }
        case .cleanup:
            do throws(WireError) {
                let ranges = try CleanupEntry(from: entry.payload).ranges
                out(start + "remove stale records from \(count(ranges.count, "range"))")
                for range in ranges { out("    \(quoted(range.first)) through \(quoted(range.last))") }
            } catch {
                out(start + "unreadable cleanup entry: \(error)")
            }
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
                case .increment(let key, let amount, let milliseconds):
                    let lifetime = milliseconds.map { ", if new for \($0) ms" } ?? ""
                    out("    \(word) increment \(quoted(key)) by \(amount)" + lifetime)
                case .touch(let key, let milliseconds, let version):
                    let condition = version.map { " at version \($0)" } ?? ""
                    out("    \(word) touch \(quoted(key))\(condition) for \(milliseconds) ms")
                case .deleteRange(let start, let end, let limit):
                    out(
                        "    \(word) delete \(limit.map { "the first \($0)" } ?? "all") from \(quoted(start)) to "
                            + (end.isEmpty ? "the end" : "before \(quoted(end))"))
                }
            }
        }
    }

    private func text(of lifetime: Lifetime) -> String {
        switch lifetime {
        case .unlimited: ""
        case .limited(let milliseconds): " for \(milliseconds) ms"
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
        out("store \(try StoreIdentity.read(file))")
    }
}

extension FullBackupReport {
    var dumpSuffix: String {
        let due = nextDue.map { ", the next due \(WallClock.text(of: $0))" } ?? ""
        return ", with a full backup of entry \(index) taken \(WallClock.text(of: time))\(due)"
    }
}
