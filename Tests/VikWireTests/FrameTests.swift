import NIOCore
import Testing
import VikTestSupport
import VikWire

@Suite struct FrameTests {
    private static let heartbeat = SpecExamples["heartbeat"]

    private static func error(_ bytes: ByteBuffer, mode: FrameDecoder.Mode = .messages(.control)) -> WireError? {
        var buffer = bytes
        do throws(WireError) {
            _ = try FrameDecoder(mode: mode).next(from: &buffer)
            return nil
        } catch {
            return error
        }
    }

    @Test(arguments: SpecExamples.all.keys.filter { $0 != "configuration" && $0 != "transaction" })
    func everyPrefixWaits(_ name: String) throws {
        let whole = SpecExamples[name]
        let mode = whole.messageType.mode
        for length in 0..<whole.readableBytes {
            var prefix = whole.getSlice(at: 0, length: length)!
            #expect(try FrameDecoder(mode: mode).next(from: &prefix) == nil)
            #expect(prefix.readableBytes == length)
        }
    }

    @Test func cutsFramesThatArriveByteByByte() throws {
        let decoder = FrameDecoder(mode: .messages(.control))
        let messages = Samples.messages.filter { $0.message.channel == .control }.map(\.message)
        var arrived = ByteBuffer()
        var decoded: [Message] = []
        for message in messages {
            for byte in message.encoded.readableBytesView {
                arrived.writeInteger(byte)
                while let frame = try decoder.next(from: &arrived) {
                    decoded.append(try Message(from: frame))
                }
            }
        }
        #expect(decoded == messages)
        #expect(arrived.readableBytes == 0)
    }

    @Test(arguments: [0, 23, 25, 0x7fff_ffff, 0xffff_ffff] as [UInt32])
    func wrongLengthIsRejectedOnTheHeaderAlone(_ length: UInt32) throws {
        var header = Self.heartbeat.getSlice(at: 0, length: Frame.headerBytes)!
        header.setInteger(length, at: 0)
        let expected: WireError =
            length < 24 ? .truncated("frame body") : .tooLarge(field: "frame body", value: UInt64(length), limit: 24)
        #expect(Self.error(header) == expected)
    }

    /// Matches the table of types in `proto-spec.md`.
    @Test(
        arguments: [
            (.hello, 12...1_024), (.helloReply, 12...1_024), (.authenticationProof, 32...32), (.voteRequest, 25...25),
            (.voteReply, 9...9), (.append, 36...9_444_468), (.appendReply, 17...33), (.heartbeat, 24...24),
            (.heartbeatReply, 24...30), (.readIndexRequest, 16...16), (.readIndexReply, 24...24),
            (.snapshotOffer, 40...40), (.snapshotChunk, 37...2_097_188), (.snapshotReply, 25...25),
            (.snapshotEnd, 44...44), (.joinRequest, 12...1_024), (.joinReply, 1...8_192), (.timeoutNow, 8...8),
            (.storeVerdict, 25...25), (.expeditedReply, 10...256), (.addressRequest, 24...24),
            (.addressReply, 41...16_384), (.labelRequest, 16...16), (.labelReply, 8...32),
        ] as [(MessageType, ClosedRange<UInt32>)])
    func bodiesHaveTheSizesOfTheDocument(type: MessageType, sizes: ClosedRange<UInt32>) {
        func error(_ length: UInt32) -> WireError? {
            var header = ByteBuffer()
            header.writeMultipleIntegers(length, type.rawValue, UInt8(0), UInt16(0), UInt32(0))
            // At least one byte of the body is missing, so the decoder waits if the header is valid.
            return Self.error(header, mode: type.mode)
        }
        #expect(error(sizes.lowerBound) == nil && error(sizes.upperBound) == nil)
        #expect(error(sizes.lowerBound - 1) == .truncated("frame body"))
        let limit = UInt64(sizes.upperBound)
        #expect(error(sizes.upperBound + 1) == .tooLarge(field: "frame body", value: limit + 1, limit: limit))
    }

    @Test func everyFlippedBitIsRejectedOrWaitedFor() throws {
        for bit in 0..<Self.heartbeat.readableBytes * 8 {
            var bytes = Self.heartbeat
            let byte = bytes.getInteger(at: bit / 8, as: UInt8.self)!
            bytes.setInteger(byte ^ (1 << (bit % 8)), at: bit / 8)
            #expect(Self.error(bytes) != nil, "bit \(bit)")
        }
    }

    @Test func flagsAndReservedBytesAreZero() throws {
        var bytes = Self.heartbeat
        bytes.setInteger(UInt8(1), at: 5)
        #expect(Self.error(bytes) == .unknown(field: "frame flags", value: 1))
        bytes = Self.heartbeat
        bytes.setInteger(UInt16(0x0100), at: 6)
        #expect(Self.error(bytes) == .unknown(field: "frame reserved field", value: 0x0100))
    }

    @Test func badChecksumIsRejected() throws {
        var bytes = Self.heartbeat
        bytes.setInteger(UInt32(0), at: 8)
        let expected = Self.heartbeat.getInteger(at: 8, as: UInt32.self)!
        #expect(Self.error(bytes) == .badChecksum(expected: expected, found: 0))
    }

    @Test func eachModeAllowsItsTypesOnly() throws {
        let modes: [FrameDecoder.Mode] = [
            .hello, .helloReply, .joinReply, .authenticationProof,
            .messages(.control), .messages(.bulk), .messages(.snapshot), .nothing, .addressReply,
        ]
        for type in UInt8.min...UInt8.max {
            let known = MessageType(rawValue: type)
            for mode in modes {
                let allowed =
                    switch mode {
                    case .hello: known == .hello || known == .joinRequest || known == .addressRequest
                    case .addressReply: known == .addressReply
                    case .joinReply: known == .joinReply
                    case .authenticationProof: known == .authenticationProof
                    case .helloReply: known == .helloReply
                    case .messages(.control):
                        known != nil
                            && ((16...23).contains(type) && known != .append
                                || [34, 50, 56, 57, 58, 68].contains(type))
                    case .messages(.snapshot): [32, 33, 35].contains(type)
                    case .messages(.bulk): known == .append || (64...67).contains(type)
                    case .nothing: false
                    }
                // Few frames can have this length, so other frames must be rejected by their type first.
                var header = ByteBuffer()
                header.writeMultipleIntegers(UInt32(100), type, UInt8(0), UInt16(0), UInt32(0))
                let isUnknown = Self.error(header, mode: mode) == .unknown(field: "frame type", value: UInt64(type))
                #expect(isUnknown == !allowed, "type \(type) in \(mode)")
            }
        }
    }

    /// The API port was given instead of the replication port, or vice versa.
    @Test func httpIsCalledSo() {
        for line in ["HTTP/1.1 400 Bad Request", "GET /health HTTP/1.1", "PUT /kv/a2V5 HTTP/1.1", "DELETE /kv/a2V5"] {
            #expect(Self.error(ByteBuffer(string: line), mode: .joinReply) == .http, "\(line)")
            #expect(Self.error(ByteBuffer(string: line), mode: .hello) == .http, "\(line)")
        }
    }

    @Test func framesAppendToWhatTheBufferHolds() throws {
        var buffer = ByteBuffer(string: "earlier bytes")
        buffer.moveReaderIndex(forwardBy: 8)
        FrameEncoder.write(Samples.messages[0].message, into: &buffer)
        #expect(buffer.readString(length: 5) == "bytes")
        #expect(buffer == SpecExamples[Samples.messages[0].name])
    }

    @Test func decodedEntriesShareTheFramesStorage() throws {
        var bytes = SpecExamples["append"]
        let frame = try #require(try FrameDecoder(mode: .messages(.bulk)).next(from: &bytes))
        guard case .append(let append) = try Message(from: frame) else { preconditionFailure() }
        let storage = frame.body.storageAddresses
        for entry in append.entries {
            #expect(storage.contains(entry.bytes.storageAddresses.lowerBound))
        }
    }
}

extension ByteBuffer {
    fileprivate var storageAddresses: Range<UInt> {
        withUnsafeReadableBytes { bytes in
            let start = UInt(bitPattern: bytes.baseAddress!)
            return start..<start + UInt(bytes.count)
        }
    }
}
