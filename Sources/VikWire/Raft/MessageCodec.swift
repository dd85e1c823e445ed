import NIOCore

/// The bodies of the frames that carry messages; the layouts are in `proto-spec.md`. Decoders check everything that can
/// be checked without the receiver's log.
extension Message {
    package var type: MessageType {
        switch self {
        case .voteRequest: .voteRequest
        case .voteReply: .voteReply
        case .append: .append
        case .appendReply: .appendReply
        case .heartbeat: .heartbeat
        case .heartbeatReply: .heartbeatReply
        case .readIndexRequest: .readIndexRequest
        case .readIndexReply: .readIndexReply
        case .snapshotOffer: .snapshotOffer
        case .snapshotChunk: .snapshotChunk
        case .snapshotEnd: .snapshotEnd
        case .snapshotReply: .snapshotReply
        case .timeoutNow: .timeoutNow
        case .storeVerdict: .storeVerdict
        case .forwardedWrite: .forwardedWrite
        case .forwardedReply(let reply): reply.isExpedited ? .expeditedReply : .forwardedReply
        case .peerRequest: .peerRequest
        case .peerReply: .peerReply
        case .labelRequest: .labelRequest
        case .labelReply: .labelReply
        }
    }

    /// The kind of connection that carries this message.
    package var channel: PeerChannel { type.channel! }

    func writeBody(into buffer: inout ByteBuffer) {
        switch self {
        case .voteRequest(let message):
            buffer.writeMultipleIntegers(
                message.term.rawValue, message.lastIndex.rawValue, message.lastTerm.rawValue,
                VoteFlags.byte(preVote: message.isPreVote, leadershipTransfer: message.isLeadershipTransfer))
        case .voteReply(let message):
            buffer.writeMultipleIntegers(
                message.term.rawValue, VoteFlags.byte(preVote: message.isPreVote, granted: message.isGranted))
        case .append(let message):
            message.writeBody(into: &buffer)
        case .appendReply(let message):
            switch message.outcome {
            case .matched(let index):
                buffer.writeMultipleIntegers(message.term.rawValue, AppendOutcome.matched.rawValue, index.rawValue)
            case .rejected(let previousIndex, let hintIndex, let hintTerm):
                buffer.writeMultipleIntegers(
                    message.term.rawValue, AppendOutcome.rejected.rawValue, previousIndex.rawValue, hintIndex.rawValue,
                    hintTerm.rawValue)
            }
        case .heartbeat(let message):
            buffer.writeMultipleIntegers(message.term.rawValue, message.commit.rawValue, message.round)
        case .heartbeatReply(let message): message.writeBody(into: &buffer)
        case .readIndexRequest(let message):
            buffer.writeMultipleIntegers(message.term.rawValue, message.context)
        case .readIndexReply(let message):
            buffer.writeMultipleIntegers(message.term.rawValue, message.context, message.index.rawValue)
        case .snapshotOffer(let message): message.writeBody(into: &buffer)
        case .snapshotChunk(let message): message.writeBody(into: &buffer)
        case .snapshotEnd(let message): message.writeBody(into: &buffer)
        case .snapshotReply(let message): message.writeBody(into: &buffer)
        case .timeoutNow(let message): buffer.writeInteger(message.term)
        case .storeVerdict(let message): message.writeBody(into: &buffer)
        case .forwardedWrite(let message): message.writeBody(into: &buffer)
        case .forwardedReply(let message): message.writeBody(into: &buffer)
        case .peerRequest(let message): message.writeBody(into: &buffer)
        case .peerReply(let message): message.writeBody(into: &buffer)
        case .labelRequest(let message): message.writeBody(into: &buffer)
        case .labelReply(let message): message.writeBody(into: &buffer)
        }
    }

    /// Decodes a message. Its entries share the storage of the frame.
    ///
    /// - Throws: `.unknown` if the frame carries no message or a field has an undefined value; `.truncated`,
    ///   `.tooLarge` or `.invalid` if the body is malformed.
    package init(from frame: Frame) throws(WireError) {
        var body = frame.body
        switch frame.type {
        case .voteRequest: self = .voteRequest(try VoteRequest(from: &body))
        case .voteReply: self = .voteReply(try VoteReply(from: &body))
        case .append: self = .append(try AppendRequest(from: &body))
        case .appendReply: self = .appendReply(try AppendReply(from: &body))
        case .heartbeat: self = .heartbeat(try Heartbeat(from: &body))
        case .heartbeatReply: self = .heartbeatReply(try HeartbeatReply(from: &body))
        case .readIndexRequest: self = .readIndexRequest(try ReadIndexRequest(from: &body))
        case .readIndexReply: self = .readIndexReply(try ReadIndexReply(from: &body))
        case .snapshotOffer: self = .snapshotOffer(try SnapshotOffer(from: &body))
        case .snapshotChunk: self = .snapshotChunk(try SnapshotChunk(from: &body))
        case .snapshotEnd: self = .snapshotEnd(try SnapshotEnd(from: &body))
        case .snapshotReply: self = .snapshotReply(try SnapshotReply(from: &body))
        case .timeoutNow: self = .timeoutNow(try TimeoutNow(from: &body))
        case .storeVerdict: self = .storeVerdict(try StoreVerdict(from: &body))
        case .forwardedWrite: self = .forwardedWrite(try ForwardedWrite(from: &body))
        case .forwardedReply: self = .forwardedReply(try ForwardedReply(from: &body))
        case .expeditedReply:
            var reply = try ForwardedReply(from: &body)
            reply.isExpedited = true
            self = .forwardedReply(reply)
        case .peerRequest: self = .peerRequest(try PeerRequest(from: &body))
        case .peerReply: self = .peerReply(try PeerReply(from: &body))
        case .labelRequest: self = .labelRequest(try LabelRequest(from: &body))
        case .labelReply: self = .labelReply(try LabelReply(from: &body))
        case .hello, .helloReply, .authenticationProof, .joinRequest, .joinReply, .addressRequest, .addressReply:
            throw .unknown(field: "message type", value: UInt64(frame.type.rawValue))
        }
        guard body.readableBytes == 0 else { throw .invalid("bytes after the end of a message") }
    }
}

private enum VoteFlags {
    static let preVote: UInt8 = 1
    static let granted: UInt8 = 2
    static let leadershipTransfer: UInt8 = 4

    static func byte(
        preVote isPreVote: Bool, granted isGranted: Bool = false, leadershipTransfer isLeadershipTransfer: Bool = false
    ) -> UInt8 {
        (isPreVote ? preVote : 0) | (isGranted ? granted : 0) | (isLeadershipTransfer ? leadershipTransfer : 0)
    }
}

private enum AppendOutcome: UInt8 {
    case matched = 0
    case rejected = 1
}

func checkTerm(_ term: Term) throws(WireError) {
    guard term >= 1 else { throw .invalid("the term of a message starts at 1") }
    try checkCount("term", term.rawValue, limit: WireLimits.maxTerm.rawValue)
}

func checkIndex(_ index: LogIndex) throws(WireError) {
    try checkCount("index", index.rawValue, limit: WireLimits.maxIndex.rawValue)
}

/// Checks a number against its limit before anything is computed from it.
func checkCount(_ field: String, _ value: UInt64, limit: UInt64) throws(WireError) {
    guard value <= limit else { throw .tooLarge(field: field, value: value, limit: limit) }
}

/// Checks an entry's index and term in a message of `term`. Both are 0 before the first entry; otherwise neither is.
func checkPosition(_ index: LogIndex, _ entryTerm: Term, in term: Term) throws(WireError) {
    try checkIndex(index)
    guard (index == 0) == (entryTerm == 0) else { throw .invalid("only one of an index and its term is 0") }
    guard entryTerm <= term else { throw .invalid("an entry's term is later than the message's") }
}

extension VoteRequest {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(), let lastIndex: LogIndex = body.readInteger(),
            let lastTerm: Term = body.readInteger(), let flags: UInt8 = body.readInteger()
        else { throw .truncated("vote request") }
        try checkTerm(term)
        try checkPosition(lastIndex, lastTerm, in: term)
        guard lastTerm < term else { throw .invalid("a candidate's log already has entries of its new term") }
        guard [0, VoteFlags.preVote, VoteFlags.leadershipTransfer].contains(flags) else {
            throw .unknown(field: "vote flags", value: UInt64(flags))
        }
        self.init(
            term: term, isPreVote: flags & VoteFlags.preVote != 0,
            isLeadershipTransfer: flags & VoteFlags.leadershipTransfer != 0,
            lastIndex: lastIndex, lastTerm: lastTerm)
    }
}

extension VoteReply {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let flags: UInt8 = body.readInteger() else {
            throw .truncated("vote reply")
        }
        guard flags & ~(VoteFlags.preVote | VoteFlags.granted) == 0 else {
            throw .unknown(field: "vote flags", value: UInt64(flags))
        }
        let isGranted = flags & VoteFlags.granted != 0
        // A voter that has never seen an election rejects with its own term, which is 0.
        if term > 0 || isGranted { try checkTerm(term) }
        self.init(term: term, isPreVote: flags & VoteFlags.preVote != 0, isGranted: isGranted)
    }
}

extension AppendRequest {
    /// Bytes before the entries.
    static let fixedBytes = 36

    fileprivate func writeBody(into buffer: inout ByteBuffer) {
        precondition(entries.count <= WireLimits.maxEntriesPerAppend, "the leader bounds an append")
        let size = entries.reduce(Self.fixedBytes) { $0 + $1.bytes.readableBytes }
        buffer.reserveCapacity(minimumWritableBytes: size)
        buffer.writeMultipleIntegers(
            term.rawValue, previousIndex.rawValue, previousTerm.rawValue, commit.rawValue, UInt32(entries.count))
        for entry in entries {
            buffer.writeImmutableBuffer(entry.bytes)
        }
    }

    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard
            let term: Term = body.readInteger(), let previousIndex: LogIndex = body.readInteger(),
            let previousTerm: Term = body.readInteger(), let commit: LogIndex = body.readInteger(),
            let count: UInt32 = body.readInteger()
        else { throw .truncated("append request") }
        try checkTerm(term)
        try checkPosition(previousIndex, previousTerm, in: term)
        try checkIndex(commit)
        guard count <= WireLimits.maxEntriesPerAppend else {
            throw .tooLarge(
                field: "entries in an append", value: UInt64(count), limit: UInt64(WireLimits.maxEntriesPerAppend))
        }
        guard Int(count) * Entry.headerBytes <= body.readableBytes else { throw .truncated("entries") }
        var entries: [Entry] = []
        entries.reserveCapacity(Int(count))
        var lastIndex = previousIndex
        var lastTerm = previousTerm
        for _ in 0..<count {
            let entry = try Entry(from: &body)
            guard entry.index == lastIndex + 1 else { throw .invalid("entries are not consecutive") }
            guard entry.term >= lastTerm else { throw .invalid("an entry's term is earlier than the one before") }
            guard entry.term <= term else { throw .invalid("an entry's term is later than the message's") }
            // Check payloads before they reach a log: a configuration takes effect as soon as it is appended, and a
            // command that cannot be applied would stop every node that has it.
            switch entry.kind {
            case .noOp:
                guard entry.bytes.readableBytes == Entry.headerBytes else { throw .invalid("a no-op has a payload") }
            case .command: try entry.checkCommand()
            case .configuration: _ = try Configuration(from: entry.payload)
            case .transaction: try Transaction.check(entry.payload)
            case .clock: _ = try ClockEntry(from: entry.payload)
            case .lease: _ = try LeaseCommand(from: entry.payload)
            case .cleanup: _ = try CleanupEntry(from: entry.payload)
            case .token: _ = try TokenCommand(from: entry.payload)
            case .history: _ = try HistoryCommand(from: entry.payload)
            case .archive: _ = try ArchiveCommand(from: entry.payload)
            }
            lastIndex = entry.index
            lastTerm = entry.term
            entries.append(entry)
        }
        try checkIndex(lastIndex)
        self.init(
            term: term, previousIndex: previousIndex, previousTerm: previousTerm, commit: commit, entries: entries)
    }
}

extension AppendReply {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let rawOutcome: UInt8 = body.readInteger(),
            let index: LogIndex = body.readInteger()
        else {
            throw .truncated("append reply")
        }
        try checkTerm(term)
        try checkIndex(index)
        switch AppendOutcome(rawValue: rawOutcome) {
        case .matched:
            self.init(term: term, outcome: .matched(index))
        case .rejected:
            guard let hintIndex: LogIndex = body.readInteger(), let hintTerm: Term = body.readInteger() else {
                throw .truncated("append reply")
            }
            try checkPosition(hintIndex, hintTerm, in: term)
            guard hintIndex < index else { throw .invalid("a rejection's hint is not below the rejected index") }
            self.init(
                term: term, outcome: .rejected(previousIndex: index, hintIndex: hintIndex, hintTerm: hintTerm))
        case nil:
            throw .unknown(field: "append outcome", value: UInt64(rawOutcome))
        }
    }
}

extension Heartbeat {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let commit: LogIndex = body.readInteger(),
            let round: UInt64 = body.readInteger()
        else {
            throw .truncated("heartbeat")
        }
        try checkTerm(term)
        try checkIndex(commit)
        try checkCount("round", round, limit: WireLimits.maxRound)
        self.init(term: term, commit: commit, round: round)
    }
}

extension HeartbeatReply {
    /// The byte after the fixed fields, which is left out if it would be 0.
    private enum Flags {
        static let diskFull: UInt8 = 1
        static let unhealthy: UInt8 = 2
        static let hasPace: UInt8 = 4
        static let hasReserve: UInt8 = 8
        static let valid: ClosedRange<UInt8> = 1...15
    }

    fileprivate func writeBody(into buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(term.rawValue, round, verified.rawValue)
        let flags =
            (isDiskFull ? Flags.diskFull : 0) | (health.isUnhealthy ? Flags.unhealthy : 0)
            | (health.pace == nil ? 0 : Flags.hasPace) | (health.reservePercent == nil ? 0 : Flags.hasReserve)
        if flags != 0 { buffer.writeInteger(flags) }
        if let pace = health.pace { buffer.writeInteger(pace) }
        if let percent = health.reservePercent { buffer.writeInteger(percent) }
    }

    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let round: UInt64 = body.readInteger(),
            let verified: LogIndex = body.readInteger()
        else {
            throw .truncated("heartbeat reply")
        }
        try checkTerm(term)
        try checkIndex(verified)
        try checkCount("round", round, limit: WireLimits.maxRound)
        self.init(term: term, round: round, verified: verified)
        guard let flags: UInt8 = body.readInteger() else { return }
        guard Flags.valid ~= flags else { throw .unknown(field: "heartbeat reply flags", value: UInt64(flags)) }
        isDiskFull = flags & Flags.diskFull != 0
        health.isUnhealthy = flags & Flags.unhealthy != 0
        if flags & Flags.hasPace != 0 {
            guard let pace: UInt32 = body.readInteger() else { throw .truncated("heartbeat reply") }
            health.pace = pace
        }
        if flags & Flags.hasReserve != 0 {
            guard let percent: UInt8 = body.readInteger() else { throw .truncated("heartbeat reply") }
            try checkCount("reserve", UInt64(percent), limit: UInt64(HealthReport.maxReservePercent))
            health.reservePercent = percent
        }
    }
}

extension ReadIndexRequest {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let context: UInt64 = body.readInteger() else {
            throw .truncated("read index request")
        }
        try checkTerm(term)
        self.init(term: term, context: context)
    }
}

extension ReadIndexReply {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term: Term = body.readInteger(), let context: UInt64 = body.readInteger(),
            let index: LogIndex = body.readInteger()
        else {
            throw .truncated("read index reply")
        }
        try checkTerm(term)
        try checkIndex(index)
        self.init(term: term, context: context, index: index)
    }
}

extension TimeoutNow {
    fileprivate init(from body: inout ByteBuffer) throws(WireError) {
        guard let term = body.readInteger(as: Term.self) else { throw .truncated("timeout now") }
        try checkTerm(term)
        self.init(term: term)
    }
}
