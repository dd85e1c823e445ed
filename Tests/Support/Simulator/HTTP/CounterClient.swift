import VikStorageTestSupport
import VikTestSupport
import VikWire

/// A client that increments counters, touches keys and waits for missing ones. Bound to its workload.
final class CounterClient {
    private unowned let workload: HTTPWorkload
    private var increments = 0

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    func next() {
        workload.after(0...120_000) { [self] in
            let key = HTTPWriter.keys.randomElement(using: &workload.simulation.random)!
            switch workload.draw(0...9) {
            case 0: awaitKey(key)
            case 1...3: touch(key, at: workload.anyNode())
            case 4...5 where workload.profile.bulkKeys > 1_000: putAndTouch()
            default: increment()
            }
        }
    }

    private func increment() {
        increments += 1
        let key = "n/\(workload.draw(0...2))"
        let target = "/raw/\(key)?increment=\(workload.draw(1...9))" + workload.pick("", "&ttl=1")
        let call = HTTPCall("POST", target).withKey("increment\(increments)")
        send(call, times: workload.pick(1, 2), key: key)
    }

    /// A repetition must report the number that the first attempt stored.
    private func send(_ call: HTTPCall, times: Int, key: String) {
        workload.call(call, at: workload.anyNode()) { [self] response in
            if let response, response.status == 200 {
                let version = response.index("version") ?? 0
                let stored = workload.model.get(key, at: version)
                if stored?.version != version || stored?.bytes != Array("\(response.number("number") ?? 0)".utf8) {
                    workload.fail(call, response, "but the counter is \(String(describing: stored))")
                }
                workload.simulation.coverage[.increments] += 1
            }
            if times > 1 { send(call, times: times - 1, key: key) } else { next() }
        }
    }

    /// Queues a touch behind a throttled put, for a key near the front of the backlog. The touch usually fails, but
    /// ``TimelinessCheck`` notices if it stalls expiry.
    private func putAndTouch() {
        let first = stride(from: 0, to: workload.profile.bulkKeys, by: 100).first {
            workload.model.newest.values[Array(BulkWriter.key($0).utf8)] != nil
        }
        let key = BulkWriter.key((first ?? 0) + Int(workload.draw(1...99)))
        let node = workload.anyNode()
        // The first transaction uses up the credit for TTLs.
        for keys in [(0..<100).map { "t/\($0)" }, [key]] {
            let puts = keys.map { #"{"op":"put","key":"\#($0.base64)","value":"","ttl":3600}"# }
            let body = #"{"then":[\#(puts.joined(separator: ","))]}"#
            workload.call(HTTPCall("POST", "/kv/txn?forward=true", body), at: node) { _ in }
        }
        touch(key, at: node)
    }

    private func touch(_ key: String, at node: SimulatedNode) {
        let version = workload.model.newest.values[Array(key.utf8)]?.version ?? 1
        let body = #"{"then":[{"op":"touch","key":"\#(key.base64)","ttl":2,"version":\#(version)}]}"#
        let call = HTTPCall("POST", "/kv/txn?forward=true", body)
        workload.call(call, at: node) { [self] response in
            defer { next() }
            guard let response, response.status == 200 else { return }
            let stored = workload.model.get(key, at: response.index("version") ?? 0)
            if stored?.version != version || stored?.expiration != .after(.seconds(2)) {
                workload.fail(call, response, "but the key is \(String(describing: stored?.metadata))")
            }
            workload.simulation.coverage[.touches] += 1
        }
    }

    private func awaitKey(_ key: String) {
        let call = HTTPCall("GET", "/kv/\(key.base64)?wait=1&until=exists")
        let floor = workload.acknowledged
        let wasMissing = workload.model.newest.values[Array(key.utf8)] == nil
        workload.call(call, at: workload.anyNode()) { [self] response in
            defer { next() }
            guard let response, response.status == 200, let index = response.index("index") else { return }
            if index < floor || workload.model.get(key, at: index)?.bytes.base64 != response.string("value") {
                workload.fail(call, response, "after entry \(floor) was acknowledged")
            }
            if wasMissing { workload.simulation.coverage[.awaitedKeys] += 1 }
        }
    }
}
