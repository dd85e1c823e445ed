import NIOCore

/// What a node knows about its own copy of the data (invariant 55). The layout is in `proto-spec.md`.
package struct CheckResults: Equatable, Sendable {
    /// The newest check that the node has begun.
    package var run: CheckRun?
    /// From the newest check that got as far as hashing the whole state.
    package var digest: StateDigest?
    /// History tables come last.
    package private(set) var damage: [FileDamage] = []

    /// Further damaged files are not listed, since the remedy is the same. History tables give way to other files.
    package static let maxDamagedFiles: Int = 8

    package init() {}

    /// - Returns: whether the file was not listed before, and is now.
    @discardableResult
    package mutating func add(_ found: FileDamage) -> Bool {
        guard !damage.contains(where: { $0.file == found.file }) else { return false }
        let position = found.isInHistory ? damage.count : damage.prefix { !$0.isInHistory }.count
        guard position < Self.maxDamagedFiles else { return false }
        damage.insert(found, at: position)
        if damage.count > Self.maxDamagedFiles { damage.removeLast() }
        return true
    }

    package mutating func clearDamage() { damage = [] }

    package mutating func remove(_ found: FileDamage) { damage.removeAll { $0 == found } }
}

/// The progress of one check on one node.
package struct CheckRun: Equatable, Sendable {
    package enum Outcome: Equatable, Sendable {
        case pending
        case done
        case skipped(reason: String)

        /// `reason` may be any text, such as an error with a path in it.
        package static func skipped(because reason: String) -> Outcome { .skipped(reason: reason.asCheckText) }
    }

    /// The no-op that began it.
    package var index: LogIndex
    /// Whether an operator waits for it, so that it is not paced.
    package var isRequested: Bool = false
    package var percent: UInt8 = 0
    package var state: Outcome = .pending
    package var files: Outcome = .pending

    package init(index: LogIndex) {
        self.index = index
    }

    package var isPending: Bool { state == .pending || files == .pending }
    package var isComplete: Bool { state == .done && files == .done }

    /// Gives up the parts that are pending.
    package mutating func skip(because reason: String) {
        if state == .pending { state = .skipped(because: reason) }
        if files == .pending { files = .skipped(because: reason) }
    }
}

/// The hash of the replicated state at one index.
package struct StateDigest: Equatable, Sendable {
    package var index: LogIndex
    package var hash: UInt64

    package init(index: LogIndex, hash: UInt64) {
        self.index = index
        self.hash = hash
    }
}

/// A file that does not hold what was written to it, or that its disk cannot read.
package struct FileDamage: Equatable, Sendable {
    /// The file's name, after that of its directory.
    package let file: String
    /// Nil if the disk has reported an error.
    package let offset: UInt64?
    package let reason: String
    /// Whether the node starts and serves the present in spite of it.
    package var isInHistory: Bool

    package init(path: String, offset: UInt64?, reason: String, isInHistory: Bool = false) {
        self.isInHistory = isInHistory
        file = Self.name(ofFileAt: path)
        self.offset = offset
        self.reason = reason.asCheckText
    }

    /// Reads damage from a record, a report or a response.
    package init(path: String, offset: UInt64?, fullReason: String) {
        self.init(
            path: path, offset: offset, reason: String(fullReason.trimmingPrefix(Self.historyPrefix)),
            isInHistory: fullReason.hasPrefix(Self.historyPrefix))
    }

    /// As in ``file``.
    package static func name(ofFileAt path: String) -> String {
        path.split(separator: "/").suffix(2).joined(separator: "/").asCheckText
    }

    package var location: String { offset.map { "\(file) at \($0)" } ?? file }

    /// Marks a history table in records, reports and responses, whose formats have no field for it.
    private static let historyPrefix: String = "only history is affected: "

    /// The reason as it is stored and shown.
    package var fullReason: String { isInHistory ? (Self.historyPrefix + reason).asCheckText : reason }
}

/// A member's reply to ``PeerRequest/Subject/checkReport``.
package struct CheckReport: Equatable, Sendable {
    /// The member has begun or missed every check up to this index.
    package var applied: LogIndex
    /// The seconds since it last completed a check; nil if it never has.
    package var age: UInt64?
    package var results: CheckResults

    package init(applied: LogIndex, age: UInt64?, _ results: CheckResults) {
        self.applied = applied
        self.age = age
        self.results = results
    }
}

// MARK: - Encoding

extension CheckReport {
    func write(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(applied.rawValue, age ?? .max)
        results.write(into: &buffer)
    }

    init(from body: inout ByteBuffer) throws(WireError) {
        guard let (applied, age) = body.readMultipleIntegers(as: (UInt64, UInt64).self) else {
            throw .truncated("check report")
        }
        try checkIndex(LogIndex(rawValue: applied))
        self.init(applied: LogIndex(rawValue: applied), age: age == .max ? nil : age, try CheckResults(from: &body))
    }
}

extension CheckResults {
    /// An index of 0 stands for a run or digest that is missing, whose other fields are then left out.
    package func write(into buffer: inout ByteBuffer) {
        buffer.writeInteger(run?.index ?? 0)
        if let run {
            buffer.writeMultipleIntegers(run.isRequested ? UInt8(1) : 0, run.percent)
            run.state.write(into: &buffer)
            run.files.write(into: &buffer)
        }
        buffer.writeInteger(digest?.index ?? 0)
        if let digest { buffer.writeInteger(digest.hash) }
        buffer.writeInteger(UInt8(damage.count))
        for found in damage {
            buffer.writeWireString(found.file)
            buffer.writeInteger(found.offset ?? .max)
            buffer.writeWireString(found.fullReason)
        }
    }

    package init(from body: inout ByteBuffer) throws(WireError) {
        if let index = try Self.index(from: &body) { run = try CheckRun(index: index, from: &body) }
        if let index = try Self.index(from: &body) {
            guard let hash: UInt64 = body.readInteger() else { throw .truncated("state hash") }
            digest = StateDigest(index: index, hash: hash)
        }
        guard let count: UInt8 = body.readInteger() else { throw .truncated("damaged files") }
        try checkCount("damaged files", UInt64(count), limit: UInt64(Self.maxDamagedFiles))
        for _ in 0..<count {
            let file = try body.readWireString("damaged file", limit: String.maxCheckTextBytes)
            guard let offset: UInt64 = body.readInteger() else { throw .truncated("damaged file") }
            let reason = try body.readWireString("damage", limit: String.maxCheckTextBytes)
            let found = FileDamage(path: file, offset: offset == .max ? nil : offset, fullReason: reason)
            guard found.file == file else { throw .invalid("a damaged file has a whole path") }
            damage.append(found)
        }
    }

    private static func index(from body: inout ByteBuffer) throws(WireError) -> LogIndex? {
        guard let index: LogIndex = body.readInteger() else { throw .truncated("check results") }
        try checkIndex(index)
        return index == 0 ? nil : index
    }
}

extension CheckRun {
    fileprivate init(index: LogIndex, from body: inout ByteBuffer) throws(WireError) {
        guard let (flag, percent) = body.readMultipleIntegers(as: (UInt8, UInt8).self) else {
            throw .truncated("check")
        }
        guard flag <= 1 else { throw .unknown(field: "flags of a check", value: UInt64(flag)) }
        try checkCount("percent of a check", UInt64(percent), limit: 100)
        self.index = index
        self.percent = percent
        isRequested = flag == 1
        state = try Outcome(from: &body)
        files = try Outcome(from: &body)
    }
}

extension CheckRun.Outcome {
    private enum Kind: UInt8 {
        case pending = 0
        case done = 1
        case skipped = 2
    }

    fileprivate func write(into buffer: inout ByteBuffer) {
        switch self {
        case .pending: buffer.writeInteger(Kind.pending.rawValue)
        case .done: buffer.writeInteger(Kind.done.rawValue)
        case .skipped(let reason):
            buffer.writeInteger(Kind.skipped.rawValue)
            buffer.writeWireString(reason)
        }
    }

    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let rawKind: UInt8 = body.readInteger() else { throw .truncated("outcome of a check") }
        switch Kind(rawValue: rawKind) {
        case .pending: self = .pending
        case .done: self = .done
        case .skipped: self = .skipped(reason: try body.readWireString("reason", limit: String.maxCheckTextBytes))
        case nil: throw .unknown(field: "outcome of a check", value: UInt64(rawKind))
        }
    }
}

extension String {
    fileprivate static let maxCheckTextBytes: Int = 512

    /// Cut to the limit, and without the control characters for which a peer would reject it.
    fileprivate var asCheckText: String {
        var text = ""
        for scalar in unicodeScalars {
            guard text.utf8.count + UTF8.width(scalar) <= Self.maxCheckTextBytes else { break }
            let isControl = scalar.value < 0x20 || scalar.value == 0x7f
            text.unicodeScalars.append(isControl ? "?" : scalar)
        }
        return text
    }
}
