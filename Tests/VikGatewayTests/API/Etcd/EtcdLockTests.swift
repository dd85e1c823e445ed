import Foundation
import Testing
import VikService
import VikTestSupport
import VikWire

/// `/v3/lock`, mostly on a real node.
@Suite(.ownThreads) struct EtcdLockTests {
    @discardableResult
    private func post(_ node: WatchedNode, _ route: String, _ body: String) throws -> [String: Any] {
        try #require(node.client().request("POST", "/v3/" + route, body)).json
    }

    /// Grants the lease, and asks for the lock `a` without waiting for the response.
    private func request(_ node: WatchedNode, lease: Int, thenWaiters count: Int) throws -> TestClient {
        try post(node, "lease/grant", #"{"TTL":600,"ID":\#(lease)}"#)
        let client = node.client()
        let body = #"{"name":"YQ==","lease":\#(lease)}"#
        client.send("POST /v3/lock/lock HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body)
        try poll(for: "\(count) waiters") { waiters(node) == count ? () : nil }
        return client
    }

    private func waiters(_ node: WatchedNode) -> Int? {
        node.client().request("GET", "/kv/range?prefix=.vikdb/waiters/1:a/0&count_only=true")?.json["count"] as? Int
    }

    /// An error's text stands in for the key, so that a failure shows its cause.
    private func key(_ client: TestClient) -> String? { client.response().map { $0.json["key"] as? String ?? $0.text } }

    private func holder(_ node: WatchedNode) -> String? {
        node.client().request("GET", "/raw/a").flatMap { $0.status == 200 ? $0.text : nil }
    }

    @Test func waitersGetTheLockInOrderOfArrivalWhateverTheirLeases() throws {
        try withNode { node throws in
            #expect(key(try request(node, lease: 5, thenWaiters: 0)) == base64("a/5"))
            let second = try request(node, lease: 9, thenWaiters: 1)
            let third = try request(node, lease: 2, thenWaiters: 2)
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(key(second) == base64("a/9"))
            try post(node, "lease/revoke", #"{"ID":9}"#)
            #expect(key(third) == base64("a/2"))
            #expect(waiters(node) == 0)
        }
    }

    @Test func repeatedUnlockDoesNotReleaseTheNextHolder() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            let second = try request(node, lease: 9, thenWaiters: 1)
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            _ = key(second)
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(holder(node) == "a/9")
        }
    }

    @Test func holderThatAsksAgainDoesNotWaitForItself() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            #expect(key(try request(node, lease: 5, thenWaiters: 0)) == base64("a/5"))
        }
    }

    @Test func holderThatAsksAgainGetsItsOwnershipKeyBack() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            try post(node, "kv/deleterange", #"{"key":"\#(base64("a/5"))"}"#)
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            #expect(node.client().request("GET", "/raw/a%2F5")?.status == 200)
        }
    }

    @Test func tokenCannotClaimTheLockOfAnotherTokensLease() throws {
        try TokenNode.run { node throws in
            let owner = try node.create("one", "read:a", "write:a")
            let other = try node.create("two", "read:a", "write:a")
            #expect(try node.status("POST", "/v3/lease/grant", #"{"TTL":600,"ID":5}"#, as: owner) == 200)
            #expect(try node.status("POST", "/v3/lock/lock", #"{"name":"YQ==","lease":5}"#, as: owner) == 200)
            #expect(try node.status("POST", "/v3/lock/lock", #"{"name":"YQ==","lease":5}"#, as: other) == 403)
        }
    }

    @Test(.needsReleaseBuild) func writesToDataWithTheLocksNameDoNotMakeItsTakerStartOver() throws {
        try withNode { node throws in
            try node.put("a", "data")
            try post(node, "lease/grant", #"{"TTL":600,"ID":5}"#)
            let writers = (0..<4).map { _ in node.client() }
            let put = "PUT /raw/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
            for writer in writers { writer.send(String(repeating: put, count: 200)) }
            try post(node, "lock/lock", #"{"name":"YQ==","lease":5}"#)
            for writer in writers { for _ in 0..<200 { _ = writer.response() } }
            let metrics = try #require(node.client().request("GET", "/metrics")).text
            #expect(metrics.contains("vikdb_transactions_total{outcome=\"else\"} 0\n"))
        }
    }

    @Test func holderThatAsksAgainKeepsTheValueOfItsOwnershipKey() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            try post(node, "kv/put", #"{"key":"\#(base64("a/5"))","value":"\#(base64("host"))","lease":5}"#)
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            #expect(node.client().request("GET", "/raw/a%2F5")?.text == "host")
        }
    }

    @Test func waiterWhoseLeaseEndsGetsAnError() throws {
        try withNode { node throws in
            try node.write("PUT", "/raw/a?ttl=600", "a native holder")
            let waiter = try request(node, lease: 5, thenWaiters: 1)
            try post(node, "lease/revoke", #"{"ID":5}"#)
            #expect(waiter.response()?.json["code"] as? Int == 5)
            #expect(holder(node) == "a native holder")
        }
    }

    @Test(.needsReleaseBuild) func waiterThatLeavesTakesItsTicketAlong() throws {
        try withNode { node throws in
            try node.write("PUT", "/raw/a?ttl=600", "a native holder")
            let gone = try request(node, lease: 5, thenWaiters: 1)
            try node.waitForWatchers(1)
            usleep(500_000)
            gone.closeOutput()
            try poll(for: "an empty queue") { waiters(node) == 0 ? () : nil }
        }
    }

    @Test(.tags(.realTime)) func waiterThatLeavesSoonDoesNotGetTheLock() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            let gone = try request(node, lease: 9, thenWaiters: 1)
            usleep(50_000)
            gone.closeOutput()
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(gone.response()?.json["code"] as? Int == 14)
            try poll(for: "a free lock") { holder(node) == nil ? () : nil }
        }
    }

    @Test func deadWaiterIsEvicted() throws {
        try withNode { node throws in
            try node.put(".vikdb/waiters/1:a/" + String(repeating: "0", count: 20), "")
            #expect(key(try request(node, lease: 9, thenWaiters: 0)) == base64("a/9"))
        }
    }

    @Test(.needsReleaseBuild, arguments: ["PUT", "DELETE"]) func holderMayChangeTheKeyWithTheLocksName(method: String)
        throws
    {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            try node.write(method, "/raw/a", method == "PUT" ? "data" : nil)
            let second = try request(node, lease: 9, thenWaiters: 1)
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(key(second) == base64("a/9"))
            try post(node, "lease/revoke", #"{"ID":9}"#)
            #expect(holder(node) == (method == "PUT" ? "data" : nil))
        }
    }

    @Test(.needsReleaseBuild) func tokenWithoutTheRightsGetsNeitherALeaseNorATicket() throws {
        try TokenNode.run { node throws in
            let token = try node.create("app", "read:b", "write:b")
            #expect(try node.status("POST", "/v3/lock/lock", #"{"name":"YQ=="}"#, as: token) == 403)
            #expect(try node.send("GET", "/lease", as: node.admin).text.contains(#""leases":[]"#))
            #expect(try node.status("POST", "/v3/lock/lock", #"{"name":"Yg=="}"#, as: token) == 200)
        }
    }

    @Test(arguments: [false, true]) func delayedUnlockReleasesOnlyTheTakeBeforeIt(isTakenAgain: Bool) throws {
        try EmbeddedGateway.run { gateway in
            let holderKey = ".vikdb/waiters/1:a/holder"
            func put(_ key: String, _ value: String) throws {
                _ = try gateway.client().request("PUT", "/raw/" + key, value)
            }
            func take() throws {
                try put(holderKey, "a/5")
                try put("a/5", "")
            }
            gateway.service.status.level = .newest
            try put("a", "data")
            try take()
            // Writes are applied, but the gateway does not learn of it.
            gateway.service.hold()
            let client = try gateway.client()
            #expect(client.request("POST", "/v3/lock/unlock", #"{"key":"\#(base64("a/5"))"}"#) == nil)
            if isTakenAgain { try take() }
            gateway.service.release()
            #expect(client.response()?.status == 200)
            let keys = gateway.service.contents.keys.map { String(decoding: $0, as: UTF8.self) }.sorted()
            #expect(keys == (isTakenAgain ? [holderKey, "a", "a/5"] : ["a"]))
        }
    }

    /// Stores `a/HEX` with that lease, as a client of etcd's recipe does.
    private func enterByRecipe(_ node: WatchedNode, lease: Int) throws {
        try post(node, "lease/grant", #"{"TTL":600,"ID":\#(lease)}"#)
        try post(node, "kv/put", #"{"key":"\#(base64("a/" + String(lease, radix: 16)))","lease":\#(lease)}"#)
    }

    private func revision(_ response: [String: Any]) throws -> Int {
        try #require(((response["header"] as? [String: Any])?["revision"] as? String).flatMap { Int($0) })
    }

    @Test(arguments: [171, -171]) func lockWaitsForAnEarlierClientOfTheRecipeButNotForALaterOne(lease: Int) throws {
        try withNode { node throws in
            try enterByRecipe(node, lease: lease)
            let waiter = try request(node, lease: 5, thenWaiters: 0)
            try node.waitForWatchers(1)
            try enterByRecipe(node, lease: 6)
            let released = try revision(post(node, "lease/revoke", #"{"ID":\#(lease)}"#))
            let granted = try #require(waiter.response()).json
            #expect(granted["key"] as? String == base64("a/5"))
            #expect(try revision(granted) >= released)
        }
    }

    @Test func otherKeysUnderTheNameDoNotHoldTheLock() throws {
        try withNode { node throws in
            try post(node, "lease/grant", #"{"TTL":600,"ID":7}"#)
            for key in ["a/8", "a/7/7", "a/data"] { try post(node, "kv/put", #"{"key":"\#(base64(key))","lease":7}"#) }
            try node.put("a/7", "permanent")
            #expect(key(try request(node, lease: 5, thenWaiters: 0)) == base64("a/5"))
        }
    }

    @Test func holderByTheRecipeIsFoundBehindManyOtherKeys() throws {
        try withNode { node throws in
            let keys = (0..<1_000).map { base64("a/0\($0)") }
            try node.write("POST", "/kv/batch", #"{"keys":\#(keys),"values":\#(keys.map { _ in "" })}"#)
            try enterByRecipe(node, lease: 171)
            let waiter = try request(node, lease: 5, thenWaiters: 0)
            try node.waitForWatchers(1)
            try post(node, "lease/revoke", #"{"ID":171}"#)
            #expect(key(waiter) == base64("a/5"))
        }
    }

    @Test(arguments: [1, 2]) func clientThatLeavesWhileItWaitsForTheRecipeLeavesNoKeys(requests: Int) throws {
        try withNode { node throws in
            try enterByRecipe(node, lease: 171)
            var waiters: [TestClient] = []
            for count in 1...requests {
                waiters.append(try request(node, lease: 5, thenWaiters: 0))
                try node.waitForWatchers(count)
            }
            waiters = []
            try poll(for: "only the recipe's key") {
                node.client().request("GET", "/kv/range?count_only=true")?.json["count"] as? Int == 1 ? () : nil
            }
        }
    }

    /// Otherwise a client that has left unnoticed would hold the lock as soon as its turn comes.
    @Test func waiterBehindTheRecipeHoldsOnlyItsPlaceAndLetsTheHolderConfirm() throws {
        try withNode { node throws in
            try enterByRecipe(node, lease: 171)
            let waiter = try request(node, lease: 5, thenWaiters: 0)
            try node.waitForWatchers(1)
            #expect(holder(node) == nil)
            let confirmed = try post(node, "lock/lock", #"{"name":"YQ==","lease":171}"#)
            #expect(confirmed["key"] as? String == base64("a/ab"))
            try post(node, "lock/unlock", #"{"key":"\#(base64("a/ab"))"}"#)
            #expect(key(waiter) == base64("a/5"))
        }
    }

    @Test(arguments: [false, true]) func deletingTheOwnershipKeyReleasesTheLock(isNameData: Bool) throws {
        try withNode { node throws in
            if isNameData { try node.put("a", "data") }
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            let waiter = try request(node, lease: 6, thenWaiters: 1)
            try post(node, "kv/deleterange", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(key(waiter) == base64("a/6"))
            #expect(holder(node) == (isNameData ? "data" : "a/6"))
        }
    }

    @Test func waiterBehindAnotherTicketFinishesAnUnlockByDeletion() throws {
        try withNode { node throws in
            _ = key(try request(node, lease: 5, thenWaiters: 0))
            try node.put(".vikdb/waiters/1:a/00000000000000000001", "of vikdb lock")
            let waiter = try request(node, lease: 6, thenWaiters: 2)
            try post(node, "kv/deleterange", #"{"key":"\#(base64("a/5"))"}"#)
            #expect(key(waiter) == base64("a/6"))
        }
    }

    @Test func waitForTheRecipeFailsWhenTheOwnLeaseEnds() throws {
        try withNode { node throws in
            try enterByRecipe(node, lease: 171)
            let waiter = try request(node, lease: 5, thenWaiters: 0)
            try node.waitForWatchers(1)
            try post(node, "lease/revoke", #"{"ID":5}"#)
            #expect(waiter.response()?.status == 404)
        }
    }
}
