import NIOCore
import Testing
import VikService
import VikTestSupport
import VikWire

/// Between any two steps of a request to `/v3/lock`, a client of etcd's recipe may come or go, the lock's name may
/// become data, and the requester may leave.
@Suite struct EtcdLockInterleavingTests {
    @Test func requestEitherIsGrantedInItsTurnOrLeavesNothingBehind() throws {
        var outcomes: [Bool: Int] = [:]
        for seed in UInt64(0)..<300 {
            try EmbeddedGateway.run { gateway in
                let run = try Run(gateway, seed: seed)
                for _ in 0..<4 { outcomes[try run.request(), default: 0] += 1 }
            }
        }
        #expect(outcomes[true, default: 0] > 200 && outcomes[false, default: 0] > 200, "\(outcomes)")
    }

    private final class Run {
        private let gateway: EmbeddedGateway
        private let seed: UInt64
        private var random: SplitMix64

        init(_ gateway: EmbeddedGateway, seed: UInt64) throws {
            self.gateway = gateway
            self.seed = seed
            random = SplitMix64(seed: seed)
            gateway.service.status.level = .newest
            gateway.service.serveLocks()
            for lease in [5, 7] { try post("lease/grant", #"{"TTL":600,"ID":\#(lease)}"#) }
        }

        private func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
        private func stored(_ key: String) -> StoredValue? { gateway.service.contents[Array(key.utf8)] }

        @discardableResult
        private func post(_ route: String, _ body: String) throws -> EmbeddedClient {
            let client = try gateway.client()
            client.send("POST /v3/\(route) HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
            return client
        }

        private func interfere() throws {
            if chance(30) {
                let key = #""key":"\#(base64("a/7"))""#
                try post(stored("a/7") == nil ? "kv/put" : "kv/deleterange", #"{\#(key),"lease":7}"#)
            }
            if chance(3) { try post("kv/put", #"{"key":"YQ==","value":"ZGF0YQ=="}"#) }
        }

        /// - Returns: whether the lock was granted. It is then released again.
        func request() throws -> Bool {
            try interfere()
            gateway.service.hold()
            let client = try post("lock/lock", #"{"name":"YQ==","lease":5}"#)
            gateway.advance(by: .milliseconds(30))
            for _ in 0..<Int.random(in: 0..<25, using: &random) where !client.receiveMore() && client.received.isEmpty {
                try interfere()
                gateway.service.release()
                gateway.service.hold()
                gateway.advance(by: .zero)
            }
            client.closeOutput()
            for _ in 0..<20 {
                gateway.service.release()
                gateway.service.hold()
                gateway.advance(by: .milliseconds(1))
            }
            gateway.service.release()
            let isGranted = client.response()?.status == 200
            if isGranted {
                let own = try #require(stored("a/5"), "seed \(seed)")
                #expect(stored("a/7")?.created ?? .max > own.created, "seed \(seed)")
                #expect(stored(".vikdb/waiters/1:a/holder")?.bytes == Array("a/5".utf8), "seed \(seed)")
                try post("lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            }
            let left = gateway.service.contents.filter { $0.value.expiration == .withLease(5) }.keys
            try #require(left.isEmpty, "seed \(seed)")
            return isGranted
        }
    }
}
