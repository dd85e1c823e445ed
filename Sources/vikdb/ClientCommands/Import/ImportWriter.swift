import FoundationEssentials
import VikClient
import VikWire

/// Writes the batches of an import, except for keys that have a lease in the cluster. Those are locks or registrations
/// that are in use, and would become permanent.
struct ImportWriter {
    private let db: VikClient
    private(set) var importedCount: Int = 0
    private(set) var leased = KeyTally()
    /// The percent-encoded prefixes that the token may read; nil until a read has been denied.
    private var readablePrefixes: [String]?

    init(_ db: VikClient) { self.db = db }

    mutating func write(_ batch: ImportBatch) async throws {
        let inUse: Set<VikBytes> = try await leasedKeys(among: batch.records.map(\.key))
        var records: [ImportRecord] = []
        for record in batch.records {
            if inUse.contains(record.key) { leased.add(record.key) } else { records.append(record) }
        }
        try await write(records[...])
    }

    private mutating func write(_ records: ArraySlice<ImportRecord>) async throws {
        guard !records.isEmpty else { return }
        do {
            if records.contains(where: { $0.ttl != nil }) {
                _ = try await db.transaction { operations in
                    for record in records {
                        operations.put(record.key, record.value, expires: record.ttl.map { .after($0) } ?? .never)
                    }
                }
            } else {
                try await db.put(contentsOf: records.map { (key: $0.key, value: $0.value) })
            }
            importedCount += records.count
        } catch let error as VikError where error.isSizeRejection && !error.isAboutOneKey && records.count > 1 {
            // A node or a proxy may be set to accept less.
            try await write(records.prefix(records.count / 2))
            try await write(records.dropFirst(records.count / 2))
        } catch let error as VikError {
            let failure = CommandFailure(error)
            guard let record = error.element.flatMap({ records.dropFirst(max($0, 0)).first }) else { throw failure }
            throw CommandFailure(
                "\(failure.sentence) (key \(KeyEncoding.text.text(of: record.key.data)))", status: failure.status)
        }
    }

    private mutating func leasedKeys(among keys: [VikBytes]) async throws -> Set<VikBytes> {
        if let readablePrefixes {
            return try await read(keys.filter { readablePrefixes.contains(where: Right.text(of: $0.data).hasPrefix) })
        }
        do {
            return try await read(keys)
        } catch let error as VikError where error.code == .forbidden {
            readablePrefixes = (try await db.ownToken()?.rights ?? []).compactMap { right in
                ["read:", "history:"].first(where: right.hasPrefix).map { String(right.dropFirst($0.count)) }
            }
            return try await leasedKeys(among: keys)
        }
    }

    /// - Returns: those that have a lease.
    private func read(_ keys: [VikBytes]) async throws -> Set<VikBytes> {
        guard !keys.isEmpty else { return [] }
        let results: [VikClient.OperationResult]
        do {
            results = try await db.transaction { operations in
                for key in keys { operations.get(key) }
            }.results
        } catch let error as VikError where error.isSizeRejection && keys.count > 1 {
            let half: Int = keys.count / 2
            return try await read(Array(keys[..<half])).union(await read(Array(keys[half...])))
        }
        var leased: Set<VikBytes> = []
        var omitted: [VikBytes] = []
        for (key, result) in zip(keys, results) {
            if case .found(let entry) = result, entry.lease != nil { leased.insert(key) }
            if result == .omitted { omitted.append(key) }
        }
        guard omitted.count < keys.count else { throw VikError.unexpectedResponse() }
        return leased.union(try await read(omitted))
    }
}
