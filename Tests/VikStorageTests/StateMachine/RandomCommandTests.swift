import NIOCore
import Testing
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The encoding of the commands that the engine's random tests draw from their model.
@Suite struct RandomCommandTests {
    @Test func transactionsSurviveARoundTrip() throws {
        for seed in Seeds.list(300) {
            var random = SplitMix64(seed: seed)
            func bytes(_ limit: Int, _ random: inout SplitMix64) -> [UInt8] {
                (0..<Int.random(in: 1...limit, using: &random)).map { _ in .random(in: 0...255, using: &random) }
            }
            let transaction = Transaction.random(
                on: ClusterModel(), key: { bytes(20, &$0) }, value: { bytes(200, &$0) }, &random)
            let encoded = transaction.encoded()
            #expect(encoded.readableBytes == transaction.encodedBytes)
            #expect(try Transaction(from: encoded) == transaction, "seed \(seed)")
        }
    }

    @Test func aTokenCommandDecodesOnlyWhenWhole() throws {
        var random = Seeds.announced()
        for _ in 0..<100 {
            let command = TokenCommand.random(&random, mayExpire: true)
            var payload = command.encoded()
            #expect(try TokenCommand(from: payload) == command)
            for length in 0..<payload.readableBytes {
                #expect(throws: WireError.self) { try TokenCommand(from: payload.getSlice(at: 0, length: length)!) }
            }
            payload.writeInteger(UInt8(0))
            #expect(throws: WireError.self) { try TokenCommand(from: payload) }
        }
    }
}
