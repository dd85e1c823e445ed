import Foundation
import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Encodes and decodes the examples in `proto-spec.md`.
@Suite struct SpecTests {
    @Test func specNamesTheNewestProtocolVersion() throws {
        let path = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "../../proto-spec.md")
        let text = try String(contentsOf: path.standardized, encoding: .utf8)
        #expect(text.contains("[version](#versions) **\(Hello.currentVersion)**"))
    }

    @Test(arguments: Samples.messages.map(\.name))
    func message(_ name: String) throws {
        let message = try #require(Samples.messages.first { $0.name == name }).message
        #expect(message.encoded == SpecExamples[name])
        #expect(try Message(decoding: SpecExamples[name], on: message.channel) == message)
    }

    @Test func hello() throws {
        var buffer = ByteBuffer()
        FrameEncoder.write(hello: Samples.hello, into: &buffer)
        #expect(buffer == SpecExamples["hello"])
        let frame = try #require(try FrameDecoder(mode: .hello).next(from: &buffer))
        #expect(try Hello(from: frame) == Samples.hello)
    }

    @Test(arguments: [
        ("hello-reply", Samples.helloReply), ("hello-reply-log-end", Samples.helloReplyWithLogEnd),
        ("hello-reply-refused", Samples.helloReplyRejected),
    ]) func helloReply(_ name: String, _ hello: Hello) throws {
        try handshake(name, .helloReply, hello) {
            FrameEncoder.write(helloReply: $0, into: &$1)
        } read: { frame throws(WireError) in
            try Hello(from: frame)
        }
    }

    /// Checks a frame that is sent before the messages, for both encoding and decoding.
    private func handshake<Value: Equatable>(
        _ name: String, _ mode: FrameDecoder.Mode, _ value: Value, write: (Value, inout ByteBuffer) -> Void,
        read: (Frame) throws(WireError) -> Value
    ) throws {
        var buffer = ByteBuffer()
        write(value, &buffer)
        #expect(buffer == SpecExamples[name])
        let frame = try #require(try FrameDecoder(mode: mode).next(from: &buffer))
        #expect(try read(frame) == value)
        // Shorter and longer bodies are rejected.
        for missing in 1..<SpecExamples[name].readableBytes - Frame.headerBytes {
            var cut = SpecExamples[name].reframed { $0.moveWriterIndex(to: $0.writerIndex - missing) }
            #expect(throws: WireError.self) {
                let frame = try #require(try FrameDecoder(mode: mode).next(from: &cut))
                _ = try read(frame)
            }
        }
        var long = SpecExamples[name].reframed { $0.writeInteger(UInt8(0)) }
        #expect(throws: WireError.self) {
            let frame = try #require(try FrameDecoder(mode: mode).next(from: &long))
            _ = try read(frame)
        }
    }

    @Test func joining() throws {
        try handshake("join-request", .hello, Samples.joinRequest) {
            FrameEncoder.write($0, into: &$1)
        } read: { frame throws(WireError) in
            try JoinRequest(from: frame)
        }
        for (name, reply) in [("join-reply-member", Samples.joinReply), ("join-reply-unknown", JoinReply.unknown)] {
            try handshake(name, .joinReply, reply) {
                FrameEncoder.write($0, into: &$1)
            } read: { frame throws(WireError) in
                try JoinReply(from: frame)
            }
        }
    }

    @Test func authentication() throws {
        for name in ["authentication-proof", "authentication-proof-acceptor"] {
            let proof = Array(SpecExamples.all[name]!.suffix(32))
            try handshake(name, .authenticationProof, AuthenticationProof(proof: proof)) {
                FrameEncoder.write($0, into: &$1)
            } read: { frame throws(WireError) in
                try AuthenticationProof(from: frame)
            }
        }
    }

    @Test func configuration() throws {
        #expect(Samples.configuration.encoded() == SpecExamples["configuration"])
        #expect(try Configuration(from: SpecExamples["configuration"]) == Samples.configuration)
    }

    @Test func everyExampleIsTested() {
        let tested =
            Samples.messages.map(\.name) + [
                "hello", "hello-reply", "hello-reply-log-end", "hello-reply-refused", "configuration", "join-request",
                "transaction",
                "join-reply-member", "join-reply-unknown",
                "authentication-proof",
                "authentication-proof-acceptor",
            ]
        #expect(Set(SpecExamples.all.keys) == Set(tested))
        let types = Set(Samples.messages.map(\.message.type))
        #expect(types == Set(MessageType.allCases.filter { $0.channel != nil }))
    }

    @Test func limitsAreThoseOfTheDocument() {
        #expect(WireLimits.maxEntryPayloadBytes == 8_395_612)
        #expect(WireLimits.maxFrameBodyBytes == 9_444_468)
        #expect(WireLimits.maxEntriesPerAppend == 4_096)
        #expect(WireLimits.maxHelloBodyBytes == 1_024)
        #expect(WireLimits.maxMembers == 15)
        #expect(WireLimits.maxSnapshotChunkBytes == 2 << 20 && WireLimits.maxJoinReplyBodyBytes == 8_192)
        #expect(WireLimits.targetSnapshotChunkBytes == 256 << 10)
        #expect(WireLimits.maxRound == 1 << 62 && WireLimits.maxSnapshotWindow == 32)
        #expect(WireLimits.maxSnapshotChunks == 1 << 48 && WireLimits.maxSnapshotBytes == 1 << 56)
        #expect(WireLimits.maxTerm.rawValue == 1 << 62 && WireLimits.maxIndex.rawValue == 1 << 62)
        #expect(WireLimits.maxElectedTerm.rawValue == 1 << 61 && WireLimits.maxTermLeap == 1 << 24)
        #expect(WireLimits.maxOperationsPerCommand == 1_000 && WireLimits.maxKeyBytes == 4_096)
        #expect(WireLimits.maxValueBytes == 1 << 20 && WireLimits.maxCommandPayloadBytes == 8 << 20)
        #expect(WireLimits.maxNodeNameBytes == 128 && WireLimits.maxAddressBytes == 300 && HostPort.maxHostBytes == 253)
    }
}
