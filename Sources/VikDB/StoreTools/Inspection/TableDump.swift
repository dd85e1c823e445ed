import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Prints the files in a table directory.
extension FileDump {
    func table() throws(StorageError) {
        let table = try TableFile(file, expecting: nil)
        let footer = table.footer
        out("table \(table.number), format \(footer.version), \(table.bytes) bytes")
        for (name, handle) in [("index", footer.index), ("filter", footer.filter), ("properties", footer.properties)] {
            out("footer: \(name) block at offset \(handle.offset), \(count(handle.length, "byte"))")
        }
        // A damaged block does not keep the others from being printed.
        var failure: StorageError?
        func attempt(_ step: () throws(StorageError) -> Void) {
            do throws(StorageError) {
                try step()
            } catch {
                out("damaged: \(error)")
                failure = failure ?? error
            }
        }
        attempt { () throws(StorageError) in
            let properties = try table.properties(expecting: nil)
            out(
                "properties: entries \(properties.entries), tombstones \(properties.tombstones), bytes of keys "
                    + "\(properties.keyBytes), bytes of values \(properties.valueBytes), newest index "
                    + "\(properties.newestIndex)")
        }
        attempt { () throws(StorageError) in
            let block = try table.block(footer.filter, .filter)
            let filter = withExtendedLifetime(block) { [UInt8](block.bytes) }
            let set = filter.reduce(0) { $0 + $1.nonzeroBitCount }
            out(
                "filter: \(count(filter.count / BloomFilter.lineBytes, "line")), \(set) of \(filter.count * 8) bits set"
            )
        }
        var handles: [BlockHandle] = []
        attempt { () throws(StorageError) in handles = try index(table) }
        var shown = 0
        var hidden = 0
        for handle in handles {
            attempt { () throws(StorageError) in try show(handle, of: table, &shown, &hidden) }
        }
        more(hidden, of: "keys")
        if let failure { throw failure }
    }

    private func index(_ table: TableFile) throws(StorageError) -> [BlockHandle] {
        var handles: [BlockHandle] = []
        var entry = BlockCursor()
        entry.open(try table.block(table.footer.index, .index))
        entry.seekToFirst()
        while entry.isValid {
            let handle = try table.dataHandle(entry.value)
            if !isBeyondLimit(handles.count) {
                out(
                    "index: block at offset \(handle.offset), \(count(handle.length, "byte")), keys up to "
                        + internalKey(entry.key))
            }
            handles.append(handle)
            entry.next()
        }
        if let items = limits.items { more(handles.count - items, of: "blocks") }
        return handles
    }

    private func show(
        _ handle: BlockHandle, of table: TableFile, _ shown: inout Int, _ hidden: inout Int
    ) throws(StorageError) {
        let compression = try table.storedBlock(handle, .data).compression
        let block = try table.block(handle, .data)
        if !isBeyondLimit(shown) {
            out(
                "block at offset \(handle.offset): "
                    + (compression == .none ? "" : "\(compression), \(handle.length) bytes for ")
                    + "\(block.bytes.count) bytes")
        }
        var entry = BlockCursor()
        entry.open(block)
        entry.seekToFirst()
        while entry.isValid {
            if isBeyondLimit(shown) {
                hidden += 1
            } else {
                shown += 1
                out(
                    "  \(internalKey(entry.key)) "
                        + version(entry.key, entry.value))
            }
            entry.next()
        }
    }

    private func version(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> String {
        if InternalKey.isDelete(key) { return "delete" + Self.text(ofAuthor: ValueHead.author(ofTombstone: value)) }
        if key[0] == KeySpace.effects.rawValue, value.elementsEqual(TransactionEffects.trimmed) { return "trimmed" }
        if key[0] == KeySpace.effects.rawValue, let effects = TransactionEffects(value) {
            return text(of: effects)
        }
        if key[0] == KeySpace.system.rawValue, let text = text(of: key, value) { return text }
        guard InternalKey.hasHead(key) else { return "put \(quoted(value))" }
        guard let head = ValueHead(of: value) else { return "put with a damaged head \(quoted(value))" }
        let end =
            switch head.expiration {
            case .at(let time): ", ends at \(time) ms"
            case .withLease(let lease): ", ends with lease \(LeaseID(etcdID: lease))"
            case .after, nil: ""
            }
        let put = "put \(quoted(ValueHead.value(of: value))), created by entry \(head.created), write \(head.writes)"
        let touch = head.version.map { ", touched at version \($0)" } ?? ""
        let etcdVersion: String = head.etcdVersion.map { ", etcd version \($0)" } ?? ""
        return put + etcdVersion + end + touch + Self.text(ofAuthor: head.author)
    }

    /// Returns nil if the record's value adds no information to its key.
    private func text(of key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> String? {
        switch ClusterRecord(key: InternalKey.userKey(key)) {
        case .clock: ClusterClock(value).map { "put \($0.time) ms" }
        case .lease:
            LeaseRecord(value).map {
                "put \($0.ttl.milliseconds) ms to live, ends at \($0.deadline) ms" + Self.text(ofOwner: $0.owner)
                    + ($0.etcdID.map { ", etcd id \(Int64(bitPattern: $0))" } ?? "")
            }
        case .leaseOffset: LeaseRecord.offset(value).map { "put \($0)" }
        case .firstRun, .ownedFirstRun: IdempotencyRecord(value).map { "put entry \($0.index)" }
        case .idempotencyKey:
            RememberedKey(value).map { "put \(quoted($0.key)), at \($0.time) ms" + Self.text(ofOwner: $0.owner) }
        case .slot:
            SlotRecord([UInt8](value)).flatMap { slot in slot.run.map { "put number \(slot.number), entry \($0.index)" }
            }
        case .listedSlot:
            RememberedKey(value).map { "put \(Hex.encode($0.key)), at \($0.time) ms" + Self.text(ofOwner: $0.owner) }
        case .idempotencyMemory, .slotMemory:
            IdempotencyMemory(value).map { "put \($0.count) keys, none up to entry \($0.forgotten)" }
        case .idempotencyShare, .slotShare:
            IdempotencyShare(value).map { "put \($0.count) keys, none up to entry \($0.forgotten)" }
        case .token(let name):
            Token(name: name, value).map {
                "put id \($0.id), \(count($0.secrets.count, "secret")), allows \($0.rights)"
                    + ($0.expiry.map { ", expires at \(WallClock.text(of: $0))" } ?? "")
            }
        case .tokenPolicy: TokenPolicy(value).map { "put \($0.mode.name)" }
        case .historyCutoffs:
            HistoryCutoffs(value).map {
                "put forgotten before entry \($0.forgotten), compacted before entry \($0.compacted)"
            }
        case .timeLabel: TimeLabel(value).map { "put \(WallClock.text(of: $0.time)) from entry \($0.index)" }
        case .labelRange: TimeLabel.range(value).map { "put \($0.count) from number \($0.lowerBound)" }
        case .labelRuns:
            RunStart.list(in: value).map { starts in
                "put " + starts.map { "from label \($0.number) (\($0.kind))" }.joined(separator: ", ")
            }
        case .archivedIndex: ArchiveRecord(value).map { "put entry \($0.index)" + ($0.backup?.dumpSuffix ?? "") }
        case .configuration, .leasedKey, .deadline, .ownedIdempotencyKey, .ownedSlot, .deletedToken, nil: nil
        }
    }

    private static func text(ofAuthor author: TokenID?) -> String { author.map { ", by token \($0)" } ?? "" }
    private static func text(ofOwner owner: TokenID?) -> String { owner.map { ", of token \($0)" } ?? "" }

    private func text(of effects: TransactionEffects) -> String {
        var side = effects.outcome == .then ? "then" : "else"
        if effects.outcome.isRejection { side = "refused" }
        let maxItems = limits.items ?? .max
        let deleted = effects.deletions.map { keys -> String in
            let shown = keys.prefix(maxItems).map { " \(quoted($0))" }
            return "deleted \(count(keys.count, "key"))" + shown.joined()
        }
        let puts = effects.puts.prefix(maxItems).map { "write \($0.writes) since entry \($0.created)" }
        let numbers = effects.numbers.prefix(maxItems).map { "counted to \($0)" }
        return ([side] + deleted + puts + numbers).joined(separator: ", ")
    }

    func manifest() throws(StorageError) {
        let bytes = try Manifest.readAll(file)
        guard let number = ManifestFormat.number(in: bytes) else {
            throw .corrupt(path: file.path, offset: 0, reason: "it is too short for a manifest")
        }
        out("manifest \(number), format \(ManifestFormat.version), \(bytes.readableBytes) bytes")
        var shown = 0
        var hidden = 0
        // Only CURRENT says how much of the manifest was durable, so no length is required here.
        let (catalog, end) = try ManifestFormat(number: number, path: file.path).replay(bytes, durable: 0) { record in
            if isBeyondLimit(shown) {
                hidden += 1
            } else {
                shown += 1
                show(record)
            }
        }
        more(hidden, of: "records")
        let torn = UInt64(bytes.readableBytes) - end
        out("offset \(end): " + (torn == 0 ? "the end" : "\(torn) bytes that are not an intact record"))
        out(
            "tables of entries up to \(catalog.flushed.index), term \(catalog.flushed.term)"
                + (catalog.installed > 0 ? "; a snapshot of \(catalog.installed) was installed" : ""))
        for (level, tables) in catalog.levels.enumerated() where !tables.isEmpty {
            out("level \(level): " + tables.map { "\($0.number)" }.joined(separator: ", "))
        }
        guard let oldest = catalog.keptSince else { return }
        out("history from entry \(oldest): " + catalog.history.map { "\($0.table.number)" }.joined(separator: ", "))
    }

    private func show(_ record: ManifestFormat.Record) {
        out("offset \(record.offset): \(record.edit == nil ? "mark" : "edit"), durable to \(record.durable)")
        guard let edit = record.edit else { return }
        if let flushed = edit.flushed { out("  flushed up to entry \(flushed.index) of term \(flushed.term)") }
        if let installed = edit.installed { out("  installed a snapshot of entry \(installed)") }
        out("  next file number \(edit.nextFileNumber)")
        for number in edit.removed { out("  removes table \(number)") }
        for placed in edit.added {
            let table = placed.table
            out(
                "  adds table \(table.number) on level \(placed.level): \(count(table.fileBytes, "byte")), entries "
                    + "\(table.entries), \(internalKey(table.smallest)) to \(internalKey(table.largest))")
        }
        if let oldest = edit.oldest { out("  keeps the history from entry \(oldest)") }
        for added in edit.addedHistory {
            out(
                "  adds history table \(added.table.number): \(count(added.table.fileBytes, "byte")), versions from entry "
                    + "\(added.first), needed until entry \(added.until), written \(WallClock.text(of: added.time))")
        }
    }

    func current() throws(StorageError) {
        let current = try CurrentFile.read(try Manifest.readAll(file), path: file.path)
        out(
            "CURRENT, format \(CurrentFile.version): \(EngineFile.manifest(current.manifest).name), durable to "
                + "\(current.durableBytes)")
    }
}
