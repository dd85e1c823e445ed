import Foundation
import NIOCore
import Testing
import VikTestSupport
import VikWire

/// Decodes the bytes that earlier builds sent and stored; see `Tests/Fixtures/README.md`.
@Suite("Frames and payloads of every protocol so far")
struct GoldenTests {
    /// Frames whose types are reserved.
    private static let retired = ["challenge", "authentication-reply"]

    /// Values that this build no longer decodes, each with the reason why no node of version 1 can have sent it.
    private static let rejected: [String: String] = [
        "heartbeat-last": "a read round is at most 2^62; rounds are counted from 1 in each term"
    ]

    /// Each version's file holds the values added in that version.
    private static let golden = [
        "protocol-1", "protocol-2", "protocol-2-questions", "protocol-3", "protocol-4", "protocol-5", "protocol-6",
        "protocol-7", "protocol-7-health", "protocol-8", "protocol-9", "protocol-10", "protocol-11", "protocol-12",
        "protocol-12-checks", "protocol-12-members", "protocol-13", "protocol-14", "protocol-14-tokens",
    ].map(Fixtures.folder).flatMap(GoldenFile.read)

    @Test func theFileHasAllOfThem() {
        #expect(Self.golden.map(\.name) == Self.retired + GoldenSamples.all.map(\.name))
    }

    @Test(arguments: retired) func reservedFrameTypesAreRejected(_ name: String) throws {
        var bytes = try #require(Self.golden.first { $0.name == name }).bytes
        #expect(throws: WireError.self) { try FrameDecoder(mode: .hello).next(from: &bytes) }
    }

    @Test func everyTypeOfMessageIsThere() {
        var types: Set<MessageType> = []
        for (_, value) in GoldenSamples.all {
            switch value {
            case .proof: types.insert(.authenticationProof)
            case .hello: types.insert(.hello)
            case .helloReply: types.insert(.helloReply)
            case .joinRequest: types.insert(.joinRequest)
            case .addressRequest: types.insert(.addressRequest)
            case .addressReply: types.insert(.addressReply)
            case .joinReply: types.insert(.joinReply)
            case .message(let message): types.insert(message.type)
            case .entry, .command, .configuration: break
            }
        }
        #expect(types == Set(MessageType.allCases))
    }

    /// Removes fields that earlier descriptions lack, if they carry no information.
    private static func withoutLaterFields(_ description: String) -> String {
        let fields = [
            "lease: 0", "expiration: nil", "firstRun: 0", "idempotencyKey: nil", "isBlind: false",
            "isExactReplay: false",
            "numbers: []", "isExpedited: false", "end: nil", "isKeysOnly: false",
        ]
        return fields.reduce(description) { $0.replacing(", " + $1, with: "") }
            .replacing("granted(id: nil)", with: "granted")
            .replacing(/, etcdVersion: \d+/, with: "")
    }

    /// Fixtures are never regenerated, so they describe some types and fields by earlier names.
    private static func withCurrentNames(_ description: String) -> String {
        description.replacing("memberQuestion", with: "peerRequest").replacing("memberAnswer", with: "peerReply")
            .replacing("Ending", with: "Expiration").replacing(/\bending:/, with: "expiration:")
            .replacing("ReadAlong", with: "TransactionReadResult")
            .replacing("ForwardedReply.Refusal", with: "ForwardedReply.Rejection")
            .replacing("renewed(milliseconds:", with: "renewed(shortestTTL:")
    }

    @Test(arguments: GoldenSamples.all.map(\.name))
    func itMeansWhatItMeant(_ name: String) throws {
        let value = try #require(GoldenSamples.all.first { $0.name == name }).value
        let golden = try #require(Self.golden.first { $0.name == name })
        if Self.rejected[name] != nil {
            #expect(throws: WireError.self) { try value.decoded(golden.bytes) }
            return
        }
        let decoded = try value.decoded(golden.bytes)
        #expect(decoded == value)
        let expected = Self.withCurrentNames(golden.description)
        #expect(Self.withoutLaterFields(decoded.description) == Self.withoutLaterFields(expected))
        #expect(value.encoded() == golden.bytes)
        #expect(try value.decoded(value.encoded()) == value)
    }

    @Test func chunksHoldTheirRecords() throws {
        var decompressor = ChunkDecompressor()
        let inflated = try decompressor.decompress(
            GoldenSamples.compressedRecords, rawBytes: GoldenSamples.records.readableBytes)
        #expect(inflated == GoldenSamples.records)
        #expect(Checksum.crc32(inflated) == 2_817_582_974)
    }

    /// `scripts/test/new-fixture.sh` keeps the file, with those samples that no fixture has yet.
    @Test func goldenFileInTheCurrentFormatRoundTrips() throws {
        let known = Fixtures.newFolder == nil ? [] : Set(Self.golden.map(\.name))
        let samples = GoldenSamples.all.filter { !known.contains($0.name) }
        try #require(!samples.isEmpty, "add the new values to GoldenSamples first")
        try withTemporaryDirectory { temporary in
            let folder = Fixtures.newFolder ?? URL(filePath: temporary)
            try GoldenFile.write(samples, to: folder)
            #expect(GoldenFile.read(folder).map(\.bytes) == samples.map { $0.value.encoded() })
        }
    }
}

extension GoldenFile {
    static func write(_ samples: [(name: String, value: GoldenValue)], to folder: URL) throws {
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        var text = "# What a build encoded: a name, the meaning, and the bytes in hex. See ../README.md.\n"
        for (name, value) in samples {
            let digits = value.encoded().readableBytesView
                .map { String(UInt16($0) + 0x100, radix: 16).dropFirst() }.joined()
            let lines = stride(from: 0, to: digits.count, by: 96).map { digits.dropFirst($0).prefix(96) }
            text += "\n" + ([name, value.description] + lines.map(String.init)).joined(separator: "\n") + "\n"
        }
        try text.write(to: folder.appending(path: fileName), atomically: true, encoding: .utf8)
    }
}
