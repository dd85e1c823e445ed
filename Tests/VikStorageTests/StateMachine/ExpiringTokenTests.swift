import NIOCore
import Testing
import VikNetwork
import VikStorage
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// The stored records of access tokens that expire.
@Suite struct ExpiringTokenTests {
    @Test func theRecordsFollowTheModel() throws {
        var random = Seeds.announced()
        let engine = try Engine.open()
        // No cluster's first entry creates a token, which would get the root token's id.
        _ = try engine.apply([Entry(index: 1, term: 1, kind: .noOp, payload: ByteBuffer())])
        var model = ClusterModel()
        for _ in 0..<500 {
            let command = TokenCommand.random(&random, mayExpire: true)
            let index = engine.appliedIndex + 1
            let result = try engine.apply(Entry.batch(from: index, term: 1, [Proposal(command)]))[0]
            #expect(result == .token(model.apply(command, at: index)))
            try #require(try ClusterModel(of: engine).access == model.access, "\(command)")
        }
    }

    @Test func aFullTableMakesRoomOnlyAtTheCostOfAnExpiredToken() {
        let secret = TokenSecret(text: "s".utf8).hashes
        var table = TokenTable(
            TokenPolicy(),
            (0..<Token.maxCount).map { number in
                let id = TokenID(createdAt: LogIndex(rawValue: UInt64(number) + 2))
                var token = Token(name: "t\(number)", id: id, rights: Rights([]), secret: secret)
                if number == 7 { token.expiry = UnixTime(seconds: 100) }
                return token
            })
        func create(at seconds: UInt64) -> TokenOutcome {
            let dating = TokenCommand.Dating(time: UnixTime(seconds: seconds), seconds: 60)
            return table.apply(.createDated(name: "new", secret, Rights([]), dating), at: 50_000, level: .newest)
        }
        #expect([create(at: 99), create(at: 100)] == [.tooMany, .done])
        #expect(table["t7"] == nil)
    }
}
