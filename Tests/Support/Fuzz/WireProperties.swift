import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Everything that peers send. Accepted input must encode to the same bytes again, so that it is unambiguous. Rejected
/// input must throw a ``WireError``.
enum WireProperties {
    /// The maximum ratio of an entry array's size in memory to its size on the wire.
    private static let maxExpansion: Int = 4
    /// zlib's maximum expansion ratio.
    private static let maxInflation: Int = 1_032

    private static let golden: [GoldenFile] = Fixtures.folders(prefix: "protocol-").map(Fixtures.folder)
        .flatMap(GoldenFile.read)

    /// The fixtures and the specification's examples that are whole frames.
    private static let frames: [ByteBuffer] = {
        let examples: [ByteBuffer] = SpecExamples.all.keys.sorted().map { SpecExamples[$0] }
        return (golden.map(\.bytes) + examples).filter { (try? Frame(whole: $0)) != nil }
    }()

    static var all: [FuzzProperty] {
        MessageType.allCases.map(body)
            + [entry, command, transaction, configuration, framesInPieces, compressedChunk, address]
    }

    static func payloads(named prefix: String) -> [[UInt8]] {
        golden.filter { $0.name.hasPrefix(prefix) }.map { Array(readableBytesOf: $0.bytes) }
    }

    /// Throws if a follower would reject the entry, which then could never be committed. Its index must be above 1.
    static func sendToFollower(_ entry: Entry) throws(WireError) {
        let request = AppendRequest(
            term: entry.term, previousIndex: entry.index - 1, previousTerm: entry.term, commit: 0, entries: [entry])
        var frame = ByteBuffer()
        FrameEncoder.write(.append(request), into: &frame)
        _ = try Message(from: Frame(whole: frame))
    }

    // MARK: Frames

    private static func body(of type: MessageType) -> FuzzProperty {
        let samples: [[UInt8]] = frames.filter { $0.messageType == type }.map { Array(readableBytesOf: $0.body) }
        // Decoding it only checks for a common version; the sender's version range is not kept.
        let isCanonical: Bool = type != .joinRequest
        return FuzzProperty("body of \(type)", samples: samples, rejection: WireError.self) { input in
            let frame = ByteBuffer.frame(type, ByteBuffer(bytes: input))
            let again: ByteBuffer = try reencoded(frame)
            if isCanonical { try #require(again == frame) }
            try #require((try? reencoded(again)) == again)
        }
    }

    private static func reencoded(_ bytes: ByteBuffer) throws -> ByteBuffer {
        let frame = try Frame(whole: bytes)
        var result = ByteBuffer()
        switch frame.type {
        case .authenticationProof: FrameEncoder.write(try AuthenticationProof(from: frame), into: &result)
        case .hello: FrameEncoder.write(hello: try Hello(from: frame), into: &result)
        case .helloReply: FrameEncoder.write(helloReply: try Hello(from: frame), into: &result)
        case .joinRequest: FrameEncoder.write(try JoinRequest(from: frame), into: &result)
        case .addressRequest: FrameEncoder.write(try AddressRequest(from: frame), into: &result)
        case .addressReply: FrameEncoder.write(try AddressReply(from: frame), into: &result)
        case .joinReply: FrameEncoder.write(try JoinReply(from: frame), into: &result)
        default:
            let message = try Message(from: frame)
            if let entries = message.asAppend?.entries {
                try #require(entries.capacity * MemoryLayout<Entry>.stride <= maxExpansion * bytes.readableBytes)
            }
            FrameEncoder.write(message, into: &result)
        }
        return result
    }

    /// Frames are the same however their bytes arrive, and none of them is damaged.
    private static var framesInPieces: FuzzProperty {
        let channels: [[UInt8]] = PeerChannel.allCases.map { channel in
            frames.filter { $0.messageType.channel == channel }.flatMap(\.readableBytesView)
        }
        let samples: [[UInt8]] = channels + frames.map(Array.init(readableBytesOf:))
        return FuzzProperty("frames in pieces", samples: samples, rejection: WireError.self) { input in
            var random = SplitMix64(input: input)
            let type: MessageType? = input.count > 4 ? MessageType(rawValue: input[4]) : nil
            let mode: FrameDecoder.Mode = type?.mode ?? .nothing
            let (frames, error) = receive(input, mode, inPiecesOf: input.count...input.count, &random)
            let most = Int.random(in: 1...100, using: &random)
            let other = receive(input, mode, inPiecesOf: 1...most, &random)
            try #require(other.frames == frames && other.error == error)
            try #require(input.starts(with: frames.flatMap { ByteBuffer.frame($0.type, $0.body).readableBytesView }))
            if let error { throw error }
        }
    }

    private static func receive(
        _ bytes: [UInt8], _ mode: FrameDecoder.Mode, inPiecesOf counts: ClosedRange<Int>, _ random: inout SplitMix64
    ) -> (frames: [Frame], error: WireError?) {
        let decoder = FrameDecoder(mode: mode)
        var arrived = ByteBuffer()
        var frames: [Frame] = []
        var rest: ArraySlice<UInt8> = bytes[...]
        while !rest.isEmpty {
            let piece: ArraySlice<UInt8> = rest.prefix(.random(in: counts, using: &random))
            arrived.writeBytes(piece)
            rest = rest.dropFirst(piece.count)
            do throws(WireError) {
                while let frame = try decoder.next(from: &arrived) { frames.append(frame) }
            } catch {
                return (frames, error)
            }
        }
        return (frames, nil)
    }

    // MARK: Payloads

    private static var entry: FuzzProperty {
        FuzzProperty("entry", samples: payloads(named: "entry"), rejection: WireError.self) { input in
            var rest = ByteBuffer(bytes: input)
            let entry = try Entry(from: &rest)
            try #require(Array(readableBytesOf: entry.bytes) + rest.readableBytesView == input)
        }
    }

    private static var command: FuzzProperty {
        FuzzProperty("command", samples: payloads(named: "command"), rejection: WireError.self) { input in
            var operations = ByteBuffer()
            let count: Int = try Command.forEachOperation(in: ByteBuffer(bytes: input)) { _, key, value in
                guard let value else { return Command.writeDelete(key: Array(key), into: &operations) }
                Command.writePut(key: Array(key), value: Array(value), into: &operations)
            }
            var again = ByteBuffer()
            Command.writeHeader(operationCount: count, into: &again)
            again.writeBuffer(&operations)
            try #require(Array(readableBytesOf: again) == input)
        }
    }

    /// Watchers see the same keys and values as the state machine.
    private static var transaction: FuzzProperty {
        let samples: [[UInt8]] = payloads(named: "entry").compactMap { bytes in
            var rest = ByteBuffer(bytes: bytes)
            guard let entry = try? Entry(from: &rest), entry.kind == .transaction else { return nil }
            return Array(readableBytesOf: entry.payload)
        }
        return FuzzProperty("transaction", samples: samples, rejection: WireError.self) { input in
            let payload = ByteBuffer(bytes: input)
            for outcome in [Decision.Outcome.then, .otherwise, .rejected] {
                let (writes, isBlind) = try Transaction.writes(in: payload, for: outcome)
                let whole: Transaction = try #require(try? Transaction(from: payload))
                try #require(isBlind == whole.isBlind && writes == whole.operations(for: outcome).compactMap(write))
            }
        }
    }

    private static func write(of operation: Transaction.Operation) -> Transaction.Write? {
        switch operation {
        case .put(let key, let value, _): .put(key: ByteBuffer(bytes: key), value: ByteBuffer(bytes: value))
        case .increment(let key, _, _): .increment(key: ByteBuffer(bytes: key))
        case .delete(let key): .delete(key: ByteBuffer(bytes: key))
        case .deleteRange: .deleteRange
        case .touch: nil
        }
    }

    private static var configuration: FuzzProperty {
        FuzzProperty("configuration", samples: payloads(named: "configuration"), rejection: WireError.self) { input in
            let payload = ByteBuffer(bytes: input)
            let configuration = try Configuration(from: payload)
            try #require(configuration.encoded() == payload)
        }
    }

    /// The input is the declared size, followed by the zlib stream.
    private static var compressedChunk: FuzzProperty {
        let samples: [[UInt8]] = frames.compactMap { frame in
            guard case .snapshotChunk(let chunk) = try? Message(from: Frame(whole: frame)), chunk.encoding == .zlib
            else { return nil }
            return Array(readableBytesOf: ByteBuffer(integer: chunk.rawBytes)) + chunk.bytes.readableBytesView
        }
        return FuzzProperty("compressed chunk", samples: samples, rejection: WireError.self) { input in
            var stream = ByteBuffer(bytes: input)
            guard let size: UInt32 = stream.readInteger() else { throw WireError.truncated("size") }
            var decompressor = ChunkDecompressor()
            let records: ByteBuffer = try decompressor.decompress(stream, rawBytes: Int(size))
            try #require(records.readableBytes == size && size <= maxInflation * stream.readableBytes)
        }
    }

    private static var address: FuzzProperty {
        let samples: [String] = [
            "node1.example.com:9090", "10.0.0.1:1", "0x7f.1.:00080", "under_score-host:65535", "[::1]:8080",
            "[fd00::192.0.2.1]:8080", "[0:0:0:0:0:FFFF:0a00:1]:1",
        ]
        return FuzzProperty("address", samples: samples.map { Array($0.utf8) }, rejection: WireError.self) { input in
            let address = try HostPort.parse(String(decoding: input, as: UTF8.self))
            try #require((try? HostPort.parse(address.description)) == address)
            try #require(address.canonical.port == address.port)
            // The text may be copied into a header or a log line.
            try #require(input.allSatisfy { (0x21...0x7e).contains($0) })
        }
    }
}

extension Frame {
    /// Decodes a frame of any type, which must fill `bytes`.
    fileprivate init(whole bytes: ByteBuffer) throws(WireError) {
        var rest: ByteBuffer = bytes
        let type: MessageType? = rest.getInteger(at: rest.readerIndex + 4).flatMap(MessageType.init(rawValue:))
        guard let frame = try FrameDecoder(mode: type?.mode ?? .nothing).next(from: &rest), rest.readableBytes == 0
        else { throw .truncated("frame") }
        self = frame
    }
}
