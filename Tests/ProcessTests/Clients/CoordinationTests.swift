import Glibc
import Testing
import VikTestSupport
import VikWire

extension ProcessTests {
    /// Clients that coordinate through conditions and transactions while leaders are killed.
    @Suite struct CoordinationTests {
        /// The outcome of a write.
        private enum Outcome {
            case done
            /// The condition did not hold.
            case failed
            case rejected
            case unknown
        }

        /// A client that sends each request to a random node. Not thread-safe.
        private struct Client {
            let nodes: [HTTPClient]
            var random: SplitMix64

            init(_ cluster: ClusterProcess, seed: UInt64) {
                nodes = cluster.nodes.map { $0.client() }
                random = SplitMix64(seed: seed)
            }

            mutating func anyNode() -> HTTPClient { nodes[Int(random.next() % UInt64(nodes.count))] }

            /// Returns nil if the request fails, and a nil value if the key does not exist.
            mutating func read(_ key: String) -> (value: String?, tag: String)? {
                guard let answer = try? anyNode().request("GET", "/raw/" + key) else {
                    // A dead node fails at once, and clients that spin would slow its restart.
                    usleep(1_000)
                    return nil
                }
                if answer.status == 404 { return (nil, "") }
                return answer.status == 200 ? (answer.text, answer.headers["etag"] ?? "") : nil
            }

            mutating func write(
                _ method: String, _ target: String, _ body: String?, headers: [String] = []
            ) -> (Outcome, HTTPAnswer?) {
                do {
                    let answer = try anyNode().request(method, target + "?forward=true", body: body, headers: headers)
                    switch answer.status {
                    case 200: return (.done, answer)
                    case 412: return (.failed, answer)
                    default: return (try answer.json().outcome == "not_applied" ? .rejected : .unknown, answer)
                    }
                } catch HTTPClientError.notConnected {
                    return (.rejected, nil)
                } catch {
                    return (.unknown, nil)
                }
            }
        }

        /// Kills the leader, and restarts it once another node leads.
        private static func replaceLeader(of cluster: ClusterProcess) throws {
            let leader = try cluster.waitForLeader()
            leader.kill()
            _ = try cluster.waitForLeader(among: cluster.nodes.filter { $0 !== leader })
            try leader.start()
            try leader.waitUntilServing()
        }

        /// Waits until `counter` has grown by `amount`. Failures are paced by the clients' progress, not by the clock,
        /// so that a slow machine does the same work as a fast one.
        private static func waitForProgress(of counter: Shared<Int>, by amount: Int) throws {
            let target = counter.value + amount
            try poll(within: 3 * hangTimeout, everyMilliseconds: 1, for: "\(target) operations, not \(counter.value)") {
                counter.value >= target ? () : nil
            }
        }

        /// All clients increment one counter with compare-and-set: no increment is lost or counted twice. Set
        /// `VIK_INCREMENTS=n` for a longer run.
        @Test func compareAndSetCounterLosesNoIncrementAcrossFailovers() throws {
            let increments = Repetitions.count("VIK_INCREMENTS", sample: 600, exhaustive: 4_000)
            let kills = max(2, increments / 500)
            let share = increments / (kills + 1)
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let done = Shared(0)
            let unknown = Shared(0)
            let lost = Shared(0)
            let stop = StopFlag()
            defer { stop.raise() }
            let start = monotonicNanoseconds()
            let workers = Workers(16) { number in
                var client = Client(cluster, seed: UInt64(number))
                while !stop.isSet {
                    guard let (value, tag) = client.read("counter") else { continue }
                    let next = (value.flatMap { Int($0) } ?? 0) + 1
                    let condition = value == nil ? "If-None-Match: *" : "If-Match: \(tag)"
                    switch client.write("PUT", "/raw/counter", "\(next)", headers: [condition]).0 {
                    case .done: done.change { $0 += 1 }
                    case .unknown: unknown.change { $0 += 1 }
                    case .failed: lost.change { $0 += 1 }
                    case .rejected: usleep(5_000)
                    }
                }
            }
            for _ in 0..<kills {
                try Self.waitForProgress(of: done, by: share)
                try Self.replaceLeader(of: cluster)
            }
            try Self.waitForProgress(of: done, by: share)
            stop.raise()
            try workers.wait()
            var reader = Client(cluster, seed: 99)
            let value = try poll(for: "the counter") { reader.read("counter")?.value }
            let final = try #require(Int(value))
            print(
                "\(done.value) increments in \(secondsSince(start)) s, \(unknown.value) of unknown outcome, \(lost.value) "
                    + "tries came too late; the counter is \(final)")
            #expect(final >= done.value, "an acknowledged increment was lost")
            #expect(final <= done.value + unknown.value, "an increment was applied twice")
            // Otherwise the two bounds would be too far apart to show anything.
            #expect(unknown.value < done.value / 4)
            #expect(lost.value > 0, "the clients never conflicted")
        }

        /// Transactions transfer money between accounts. Every consistent read of all accounts sees the same sum.
        @Test func transfersPreserveTheTotalBalanceAcrossFailovers() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            let accounts = (0..<8).map { "account/\($0)" }
            var setup = Client(cluster, seed: 7)
            for account in accounts {
                _ = try poll(for: "an account") {
                    if case .done = setup.write("PUT", "/raw/\(account)", "100").0 { true } else { nil }
                }
            }
            let stop = StopFlag()
            let moved = Shared(0)
            let read = Shared(0)
            let movers = Workers(4) { number in
                var client = Client(cluster, seed: UInt64(number))
                while !stop.isSet {
                    let from = accounts[Int(client.random.next() % 8)]
                    let to = accounts[Int(client.random.next() % 8)]
                    guard from != to, let source = client.read(from), let target = client.read(to),
                        let sourceValue = source.value.flatMap({ Int($0) }),
                        let targetValue = target.value.flatMap({ Int($0) })
                    else { continue }
                    func condition(_ key: String, _ tag: String) -> String {
                        let version = tag.replacing("\"", with: "")
                        return #"{"key":"\#(key.base64)","target":"version","value":\#(version)}"#
                    }
                    func put(_ key: String, _ value: Int) -> String {
                        #"{"op":"put","key":"\#(key.base64)","value":"\#("\(value)".base64)"}"#
                    }
                    let body = """
                        {"if":[\(condition(from, source.tag)),\(condition(to, target.tag))],
                         "then":[\(put(from, sourceValue - 1)),\(put(to, targetValue + 1))]}
                        """
                    let (outcome, answer) = client.write("POST", "/kv/txn", body)
                    if case .done = outcome, answer?.text.contains(#""succeeded":true"#) == true {
                        moved.change { $0 += 1 }
                    }
                }
            }
            let readers = Workers(2) { number in
                var client = Client(cluster, seed: UInt64(100 + number))
                let gets = accounts.map { #"{"op":"get","key":"\#($0.base64)"}"# }.joined(separator: ",")
                while !stop.isSet {
                    let values: [String]
                    if number == 0 {
                        guard
                            let answer = try? client.anyNode().request(
                                "POST", "/kv/txn", body: #"{"then":[\#(gets)]}"#),
                            answer.status == 200
                        else { continue }
                        values = answer.text.matches(of: /"value":"([^"]*)"/).map { String($0.1) }
                    } else {
                        // Read one snapshot, with a separate request per page.
                        guard let pages = Self.pages(of: client.anyNode()) else { continue }
                        values = pages
                    }
                    let sum = values.reduce(0) { $0 + (Int($1.base64Decoded ?? "") ?? 0) }
                    guard values.count == 8, sum == 800 else {
                        Issue.record("\(values.count) accounts hold \(sum) together")
                        return
                    }
                    read.change { $0 += 1 }
                }
            }
            defer { stop.raise() }
            for _ in 0..<Repetitions.choose(sample: 2, exhaustive: 3) {
                try Self.waitForProgress(of: moved, by: Repetitions.choose(sample: 100, exhaustive: 300))
                try Self.waitForProgress(of: read, by: 10)
                try Self.replaceLeader(of: cluster)
            }
            try Self.waitForProgress(of: read, by: 10)
            stop.raise()
            try movers.wait()
            try readers.wait()
            print("\(moved.value) transfers, \(read.value) sums")
        }

        /// Returns nil if a request fails or the snapshot was lost with its node.
        private static func pages(of client: HTTPClient) -> [String]? {
            var values: [String] = []
            var path: String? = "/kv/range?prefix=account/&limit=3&snapshot=true"
            while let target = path {
                guard let answer = try? client.request("GET", target), answer.status == 200,
                    let page = try? answer.json()
                else { return nil }
                values += (page.items ?? []).compactMap(\.value)
                path = page.nextPath
            }
            return values
        }

        /// Each item of a queue is handed out once.
        @Test func eachQueueItemIsClaimedOnceAcrossAFailover() throws {
            let cluster = ClusterProcess()
            defer { extendLifetime(cluster) }
            try cluster.start()
            var producer = Client(cluster, seed: 1)
            let count: Int = Repetitions.choose(sample: 100, exhaustive: 400)
            let items = (0..<count).map { "queue/\(1_000 + $0)" }
            for item in items {
                _ = try poll(for: "an item") {
                    if case .done = producer.write("PUT", "/raw/\(item)", item).0 { true } else { nil }
                }
            }
            let taken = Shared<[String]>([])
            let unknown = Shared<Set<String>>([])
            let stop = StopFlag()
            defer { stop.raise() }
            let workers = Workers(8) { number in
                var client = Client(cluster, seed: UInt64(number))
                while !stop.isSet {
                    guard
                        let answer = try? client.anyNode().request(
                            "GET", "/kv/range?prefix=queue/&limit=1&keys_only=true"),
                        answer.status == 200, let page = try? answer.json()
                    else { continue }
                    guard let item = page.items?.first?.key.base64Decoded else { return }
                    guard let found = client.read(item), let value = found.value else { continue }
                    switch client.write("DELETE", "/raw/\(item)", nil, headers: ["If-Match: \(found.tag)"]).0 {
                    case .done: taken.change { $0.append(value) }
                    case .unknown: unknown.change { _ = $0.insert(value) }
                    case .failed, .rejected: break
                    }
                }
            }
            try poll(everyMilliseconds: 1, for: "the first claims") { taken.value.count >= count / 10 ? () : nil }
            let leader = try cluster.waitForLeader()
            leader.kill()
            try leader.start()
            try workers.wait(within: 3 * hangTimeout)
            #expect(Set(taken.value).count == taken.value.count, "an item was handed out twice")
            #expect(Set(taken.value).union(unknown.value) == Set(items))
        }
    }
}
