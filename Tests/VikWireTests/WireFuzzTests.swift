import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Randomly mutates everything that peers send. Accepted input must re-encode to the same bytes, so that it is
/// unambiguous; rejected input must throw a ``WireError``.
@Suite(.needsReleaseBuild) struct WireFuzzTests {
    /// The maximum ratio of an entry array's size in memory to its size on the wire.
    private static let maxExpansion = 4
    /// zlib's maximum expansion ratio.
    private static let maxInflation = 1_032

    private static let frames: [(value: GoldenValue, bytes: ByteBuffer)] = {
        let replies = [Samples.helloReplyWithLogEnd, Samples.helloReplyRejected].map(GoldenValue.helloReply)
        let values = GoldenSamples.all.map(\.value).filter(\.isFrame) + replies
        return (values + Samples.messages.map { .message($0.message) }).map { ($0, $0.encoded()) }
    }()

    private static func bytes(_ buffer: ByteBuffer) -> [UInt8] { Array(buffer.readableBytesView) }

    @Test(arguments: MessageType.allCases)
    func bodies(type: MessageType) throws {
        let samples = Self.frames.filter { $0.bytes.messageType == type }
        let sample = try #require(samples.first).value
        // Decoding these only checks for a common version; the sender's version range is not kept.
        let isCanonical = type != .joinRequest && type != .authenticationChallenge
        Fuzzer.run(samples.map { Self.bytes($0.bytes.body) }, rejection: WireError.self) { input, _ in
            let frame = ByteBuffer.frame(type, ByteBuffer(bytes: input))
            let value = try sample.decoded(frame)
            let again = value.encoded()
            if isCanonical { try #require(again == frame) }
            try #require(try sample.decoded(again) == value)
            if case .message(.append(let request)) = value {
                let size = request.entries.capacity * MemoryLayout<Entry>.stride
                try #require(size <= Self.maxExpansion * frame.readableBytes)
            }
        }
    }

    @Test(arguments: ["entry", "command", "configuration"])
    func payloads(name: String) throws {
        let samples = GoldenSamples.all.filter { $0.name.hasPrefix(name) }.map(\.value)
        let sample = try #require(samples.first)
        Fuzzer.run(samples.map { Self.bytes($0.encoded()) }, rejection: WireError.self) { input, _ in
            let payload = ByteBuffer(bytes: input)
            try #require(try sample.decoded(payload).encoded() == payload)
        }
    }

    /// Frames are the same however their bytes arrive, and none of them is damaged.
    @Test func framesInPieces() {
        let channels = PeerChannel.allCases.map { channel in
            Self.frames.filter { $0.bytes.messageType.channel == channel }.flatMap { Self.bytes($0.bytes) }
        }
        Fuzzer.run(channels + Self.frames.map { Self.bytes($0.bytes) }, rejection: WireError.self) { input, random in
            let type = input.count > 4 ? MessageType(rawValue: input[4]) : nil
            let mode = type?.mode ?? .nothing
            let (frames, error) = Self.receive(input, mode, inPiecesOf: input.count...input.count, &random)
            let most = Int.random(in: 1...100, using: &random)
            let other = Self.receive(input, mode, inPiecesOf: 1...most, &random)
            try #require(other.frames == frames && other.error == error)
            let whole = frames.flatMap { Self.bytes(.frame($0.type, $0.body)) }
            try #require(input.starts(with: whole))
            if let error { throw error }
        }
    }

    private static func receive(
        _ bytes: [UInt8], _ mode: FrameDecoder.Mode, inPiecesOf counts: ClosedRange<Int>,
        _ random: inout SplitMix64
    ) -> (frames: [Frame], error: WireError?) {
        let decoder = FrameDecoder(mode: mode)
        var arrived = ByteBuffer()
        var frames = [Frame]()
        var rest = bytes[...]
        while !rest.isEmpty {
            let piece = rest.prefix(.random(in: counts, using: &random))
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

    @Test func compressedChunks() {
        var decompressor = ChunkDecompressor()
        let sizes = ForgedMessages.extremes + [UInt64(GoldenSamples.records.readableBytes)]
        let samples = [Self.bytes(GoldenSamples.compressedRecords)]
        Fuzzer.run(samples, rejection: WireError.self) { input, random in
            let size = Int(clamping: Bool.random(using: &random) ? sizes.last! : sizes.randomElement(using: &random)!)
            let records = try decompressor.decompress(ByteBuffer(bytes: input), rawBytes: size)
            try #require(records.readableBytes == size && size <= Self.maxInflation * input.count)
        }
    }

    @Test func addresses() {
        let samples = [
            "node1.example.com:9090", "10.0.0.1:1", "0x7f.1.:00080", "under_score-host:65535", "[::1]:8080",
            "[fd00::192.0.2.1]:8080", "[0:0:0:0:0:FFFF:0a00:1]:1",
        ]
        Fuzzer.run(samples.map { Array($0.utf8) }, rejection: WireError.self) { input, _ in
            let address = try HostPort.parse(String(decoding: input, as: UTF8.self))
            try #require(try HostPort.parse(address.description) == address)
            try #require(address.canonical.port == address.port)
            // The text may be copied into a header or a log line.
            try #require(input.allSatisfy { (0x21...0x7e).contains($0) })
        }
    }
}

extension GoldenValue {
    fileprivate var isFrame: Bool {
        switch self {
        case .entry, .command, .configuration: false
        default: true
        }
    }
}
