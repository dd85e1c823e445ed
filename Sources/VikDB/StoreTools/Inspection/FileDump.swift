import NIOCore
import VikPlatform
import VikStorage
import VikWire

/// Prints a store file as text: `vikdb dump`. It reads files with the same code as a starting node.
package struct FileDump {
    /// How much to print.
    package struct Limits: Sendable {
        /// The maximum number of items in each list (entries of a log, keys and blocks of a table, records of a
        /// manifest), or nil for all.
        package var items: Int?
        /// The maximum number of bytes of each key and value.
        package var bytes: Int

        package init(items: Int?, bytes: Int) {
            self.items = items
            self.bytes = bytes
        }
    }

    private enum Kind {
        case segment, hardState, manifest, current, identity, table, backup
    }

    let file: any File
    let limits: Limits
    let out: (String) -> Void

    /// Passes the file at `path` to `out`, line by line.
    ///
    /// - Returns: False, without calling `out`, if this is not a store file.
    /// - Throws: `.corrupt` or `.incompatible` if the file cannot be read in full, after printing everything readable;
    ///   or a file system error.
    package static func run(
        _ path: String, fileSystem: any FileSystem, limits: Limits, out: @escaping (String) -> Void
    ) throws(StorageError) -> Bool {
        let file = try fileSystem.open(path, .read)
        guard let kind = try kind(of: file) else { return false }
        let dump = FileDump(file: file, limits: limits, out: out)
        switch kind {
        case .segment: try dump.segment()
        case .hardState: try dump.hardState()
        case .manifest: try dump.manifest()
        case .current: try dump.current()
        case .identity: try dump.identity()
        case .table: try dump.table()
        case .backup: try dump.backup()
        }
        return true
    }

    /// Identifies the file by the magic number at its start or end, or by its name if the magic number is damaged.
    private static func kind(of file: any File) throws(StorageError) -> Kind? {
        switch try file.bytes(at: 0, count: 8).getInteger(at: 0, as: UInt64.self) {
        case LogSegment.magic: return .segment
        case HardStateFile.magic: return .hardState
        case ManifestFormat.magic: return .manifest
        case CurrentFile.magic: return .current
        case LockedStore.magic: return .identity
        case BackupHeader.magic: return .backup
        default: break
        }
        let size = try file.size()
        if size >= 8, try file.bytes(at: size - 8, count: 8).getInteger(at: 0) == TableFooter.magic { return .table }
        let name = file.path.splitAtLastSlash.name
        switch EngineFile(name: name) {
        case .table: return .table
        case .manifest: return .manifest
        case .current: return .current
        case .currentTemporary, nil: break
        }
        if LogSegment.number(fileName: name) != nil { return .segment }
        if name == HardStateFile.fileName { return .hardState }
        return name == LockedStore.fileName ? .identity : nil
    }

    // MARK: Common to several kinds

    /// Bytes in quotes, up to the limit, with everything but printable ASCII escaped.
    func quoted(_ bytes: some Collection<UInt8>) -> String {
        var text = "\""
        for byte in bytes.prefix(limits.bytes) {
            switch byte {
            case UInt8(ascii: "\""): text += "\\\""
            case UInt8(ascii: "\\"): text += "\\\\"
            case UInt8(ascii: "\n"): text += "\\n"
            case UInt8(ascii: "\t"): text += "\\t"
            case 0x20...0x7e: text.unicodeScalars.append(Unicode.Scalar(byte))
            default: text += "\\x" + String(byte, radix: 16, width: 2)
            }
        }
        return text + "\"" + (bytes.count > limits.bytes ? "… (\(count(bytes.count, "byte")))" : "")
    }

    func internalKey(_ key: some RandomAccessCollection<UInt8>) -> String {
        Array(key).withUnsafeBytes { key in
            let stem = InternalKey.stem(key)
            // The separator keys in an index may be truncated.
            if stem[0] == KeySpace.effects.rawValue, stem.count == 1 + MemoryLayout<LogIndex>.size {
                let entry = stem.loadUnaligned(fromByteOffset: 1, as: UInt64.self).bigEndian
                return "effects of entry \(entry)"
            }
            if stem[0] == KeySpace.system.rawValue, let record = ClusterRecord(key: InternalKey.userKey(key)),
                record != .configuration
            {
                return "\(text(of: record)) @\(InternalKey.index(key))"
            }
            let ordinal = key.loadUnaligned(fromByteOffset: stem.count + 8, as: UInt32.self).bigEndian
            let space = KeySpace(rawValue: stem[0]).map { "\($0)" } ?? "space \(stem[0])"
            return "\(space) \(quoted(stem.dropFirst())) @\(InternalKey.index(key)).\(ordinal)"
        }
    }

    private func text(of record: ClusterRecord) -> String {
        switch record {
        case .configuration: "the configuration"
        case .clock: "the clock"
        case .lease(let lease): "lease \(lease)"
        case .leaseOffset: "the offset of lease ids"
        case .leasedKey(let lease, let key): "key \(quoted(key)) of lease \(lease)"
        case .deadline(let deadline): "deadline \(text(of: deadline))"
        case .firstRun(let key): "idempotency key \(quoted(key))"
        case .idempotencyKey(let entry): "idempotency key of entry \(entry)"
        case .idempotencyMemory: "the idempotency keys"
        case .ownedFirstRun(let token, let key): "idempotency key \(quoted(key)) of token \(token)"
        case .ownedIdempotencyKey(let token, let entry): "idempotency key of token \(token) and entry \(entry)"
        case .idempotencyShare(let token): "the idempotency keys of token \(token)"
        case .slot(let id): "slot \(Hex.encode(id))"
        case .listedSlot(let entry): "slot of entry \(entry)"
        case .slotMemory: "the slots"
        case .ownedSlot(let token, let entry): "slot of token \(token) and entry \(entry)"
        case .slotShare(let token): "the slots of token \(token)"
        case .token(let name): "token \(name)"
        case .tokenPolicy: "the token mode"
        case .deletedToken(let token): "the name of deleted token \(token)"
        case .historyCutoffs: "the cutoffs of history"
        case .timeLabel(let number): "time label \(number)"
        case .labelRange: "the time labels"
        case .labelRuns: "the runs of time labels"
        case .archivedIndex: "the archived index"
        }
    }

    func text(of deadline: Deadline) -> String {
        switch deadline.subject {
        case .key(let key): "\(deadline.time) ms of key \(quoted(key))"
        case .lease(let lease): "\(deadline.time) ms of lease \(lease)"
        case .idempotencyKeys: "\(deadline.time) ms of idempotency keys"
        }
    }

    func isBeyondLimit(_ count: Int) -> Bool {
        limits.items.map { count >= $0 } ?? false
    }

    /// Prints how many items of a list were left out.
    func more(_ count: Int, of items: String) {
        if count > 0 { out("… and \(count) more \(items)") }
    }

    func count(_ number: some BinaryInteger, _ thing: String) -> String {
        "\(number) \(thing)\(number == 1 ? "" : "s")"
    }
}

/// Prints a backup.
extension FileDump {
    private static let windowBytes = 1 << 20

    func backup() throws(StorageError) {
        var offset: UInt64 = 0
        do throws(BackupError) {
            var reader = try BackupReader { () throws(BackupError) in
                do throws(StorageError) {
                    let window = try file.bytes(at: offset, count: Self.windowBytes)
                    offset += UInt64(window.readableBytes)
                    return window
                } catch {
                    throw .storage(error)
                }
            }
            out(
                "backup, format \(BackupHeader.version), of cluster \(reader.header.clusterID), taken "
                    + WallClock.text(of: reader.header.time))
            out(
                "the state at entry \(reader.offer.index) of term \(reader.offer.indexTerm)"
                    + (reader.header.isStale ? ", possibly stale" : ""))
            var shown = 0
            var hidden = 0
            while try reader.next({ key, value, _ in
                guard !isBeyondLimit(shown) else {
                    hidden += 1
                    return
                }
                shown += 1
                out("  \(quoted(key)) \(quoted(value))")
            }) != nil {}
            more(hidden, of: "keys")
            for member in reader.configuration?.members ?? [] {
                out("member \(quoted(member.nodeName.utf8)) at \(member.address), store \(member.store)")
            }
        } catch {
            switch error {
            case .storage(let error): throw error
            case .damaged(let offset, let reason): throw .corrupt(path: file.path, offset: offset, reason: reason)
            }
        }
    }
}
