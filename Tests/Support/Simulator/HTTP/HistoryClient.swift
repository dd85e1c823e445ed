import Foundation
import VikPlatform
import VikTestSupport
import VikWire

/// A client that reads earlier states, undoes its own writes and makes the cluster forget, and checks each result
/// against the model. Bound to its workload.
final class HistoryClient {
    private static let ownPrefix = "u/"

    private unowned let workload: HTTPWorkload
    /// The cluster has confirmed that the states before this one are forgotten.
    private var forgotten: LogIndex = 0

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    func next() {
        workload.after(0...120_000) { [self] in
            switch workload.draw(0...99) {
            case 0..<30: write()
            case 30..<70: readState(at: .index(recentIndex()))
            case 70..<85:
                let second = UnixTime(seconds: workload.simulation.timeOfDay + 1 - workload.draw(0...6))
                readState(at: workload.chance(30) ? .withinSecond(second) : .time(second))
            case 85..<98: undo(since: recentIndex())
            default: forget(through: recentIndex(), then: next)
            }
        }
    }

    private func recentIndex() -> LogIndex {
        let newest = workload.acknowledged.rawValue
        return LogIndex(rawValue: newest - workload.draw(0...min(newest, workload.pick(30, 300, 3_000))))
    }

    private func write() {
        let target = "/raw/\(Self.ownPrefix)\(workload.draw(0...4))"
        let call = workload.chance(30) ? HTTPCall("DELETE", target) : HTTPCall("PUT", target, "\(workload.draw(0...3))")
        workload.call(call, at: workload.anyNode()) { [self] _ in next() }
    }

    private func forget(through index: LogIndex, then proceed: @escaping () -> Void) {
        workload.call(HTTPCall("DELETE", "/history?through=\(index)"), at: workload.anyNode()) {
            [self] response in
            if response?.status == 200 { forgotten = max(forgotten, index) }
            proceed()
        }
    }

    /// Passes on the body of a response, unless the request has failed or the state is gone with good reason.
    private func read(_ target: String, from point: HistoryPoint, _ check: @escaping (HistoryBody) -> String?) {
        let call = HTTPCall("GET", target)
        // A stale read may reach a node that has not applied the request to forget.
        let forgotten = target.contains("consistency=stale") ? 0 : forgotten
        let coverage = { [workload] (counter: Coverage.Counter) in workload.simulation.coverage[counter] += 1 }
        workload.call(call, at: workload.anyNode()) { [self] response in
            if response?.status == 410, case .index(let index) = point {
                if index >= response?.index("oldest") ?? 0 { workload.fail(call, response, "for a state that it has") }
                coverage(index < forgotten ? .forgottenStates : .goneStates)
            }
            if response?.status == 400, case .withinSecond = point {
                coverage(.rejectedFractions)
            } else if response?.body.contains(#""candidates""#) == true {
                if !workload.model.labels.hasWrongClock { workload.fail(call, response, "although no clock was wrong") }
                coverage(.ambiguousTimes)
            }
            guard let response, response.status == 200 else { return next() }
            guard let body = try? JSONDecoder().decode(HistoryBody.self, from: Data(response.body.utf8)) else {
                return workload.fail(call, response, "that does not decode")
            }
            if body.since ?? body.index < forgotten.rawValue { workload.fail(call, response, "which was forgotten") }
            if let problem = check(body) { workload.fail(call, response, problem) }
        }
    }

    private func state(of prefix: String, at index: LogIndex) -> [Data: Data] {
        let items = workload.model.range(from: prefix, to: prefix + "~", at: index)
        return Dictionary(uniqueKeysWithValues: items.map { (Data($0.key.utf8), Data($0.value)) })
    }

    private func readState(at point: HistoryPoint) {
        let prefix = workload.pick("w/", Self.ownPrefix)
        let floor = workload.acknowledged
        let text =
            switch point {
            case .index(let index): "\(index)"
            case .time(let time): WallClock.text(of: time)
            case .withinSecond(let time): "@\(time).25"
            }
        let isStale = workload.chance(30)
        read("/kv/range?prefix=\(prefix)&at=\(text)" + (isStale ? "&consistency=stale" : ""), from: point) {
            [self] body in
            next()
            workload.simulation.coverage[.earlierStates] += 1
            let index = LogIndex(rawValue: body.index)
            if let time = point.second {
                workload.simulation.coverage[.statesByTime] += 1
                let committed = max(floor, workload.simulation.oracle.committedIndex)
                // A stale node may know that the time has passed from the next label alone.
                let applied = Array(floor...committed) + (isStale ? [index + 1] : [])
                if !applied.contains(where: { workload.model.labels.allows(index, at: time, applied: $0) }) {
                    return "which is not the state at that time, given the labels \(workload.model.labels)"
                }
                if point == .withinSecond(time), let change = change(to: prefix, after: index, within: time, floor) {
                    return "although entry \(change) changed the keys within that second"
                }
            } else if point != .index(index) {
                return "from another state"
            }
            let expected = state(of: prefix, at: index)
            let isComplete = body.more == true || body.items.count == expected.count
            return isComplete && body.items.allSatisfy { expected[$0.key] == $0.value } ? nil : "but it had \(expected)"
        }
    }

    /// The first write of that second, among those up to `last`, after which the keys differ from those at `start`.
    private func change(to prefix: String, after start: LogIndex, within second: UnixTime, _ last: LogIndex)
        -> LogIndex?
    {
        let labels = workload.model.labels
        guard !labels.hasWrongClock, start < last else { return nil }
        let end = (start...last).first { labels.allows($0, at: second.adding(.seconds(1)), applied: last) } ?? start
        return state(of: prefix, at: end) == state(of: prefix, at: start) ? nil : end
    }

    private func undo(since: LogIndex) {
        read("/history/diff?prefix=\(Self.ownPrefix)&since=\(since)", from: .index(since)) { [self] body in
            let before = state(of: Self.ownPrefix, at: since)
            let after = state(of: Self.ownPrefix, at: LogIndex(rawValue: body.index))
            let changed = Set(before.keys).union(after.keys).filter { before[$0] != after[$0] }
            guard Set(body.items.map(\.key)) == changed,
                body.items.allSatisfy({ $0.before?.value == before[$0.key] && $0.value == after[$0.key] })
            else { return "but the state went from \(before) to \(after)" }
            if changed.isEmpty {
                next()
            } else if body.items.count > 1, workload.chance(20) {
                revertWithInterruption(body.items, to: before)
            } else {
                revert(body.items, to: before, then: next)
            }
            return nil
        }
    }

    /// Writes a part of the plan, loses the history that it came from, and then sends all of it again, as `vikdb undo
    /// -resume` does with steps whose responses were lost.
    private func revertWithInterruption(_ items: [HistoryBody.Item], to state: [Data: Data]) {
        revert([items[0]], to: state) { [self] in
            forget(through: workload.acknowledged) { [self] in
                revert([items[0]], to: state) { [self] in
                    revert(Array(items.dropFirst()), to: state, counter: .interruptedUndos, then: next)
                }
            }
        }
    }

    private func revert(
        _ items: [HistoryBody.Item], to state: [Data: Data], counter: Coverage.Counter = .undos,
        then proceed: @escaping () -> Void
    ) {
        let conditions = items.map {
            #"{"key":"\#($0.key.base64)","target":"version","op":"==","value":\#($0.value == nil ? 0 : $0.version)}"#
        }
        let operations = items.map { item in
            item.before.map { #"{"op":"put","key":"\#(item.key.base64)","value":"\#($0.value.base64)"}"# }
                ?? #"{"op":"delete","key":"\#(item.key.base64)"}"#
        }
        let body = #"{"if":[\#(conditions.joined(separator: ","))],"then":[\#(operations.joined(separator: ","))]}"#
        let call = HTTPCall("POST", "/kv/txn", body)
        workload.call(call, at: workload.anyNode()) { [self] response in
            if let response, response.body.contains(#""succeeded":true"#), let version = response.index("version") {
                workload.simulation.coverage[counter] += 1
                let now = self.state(of: Self.ownPrefix, at: version)
                if items.contains(where: { now[$0.key] != state[$0.key] }) { workload.fail(call, response, "\(now)") }
            }
            proceed()
        }
    }
}

private struct HistoryBody: Decodable {
    struct Item: Decodable {
        struct Earlier: Decodable {
            let value: Data
        }

        let key: Data
        let value: Data?
        let version: UInt64
        let before: Earlier?
    }

    let items: [Item]
    let index: UInt64
    let since: UInt64?
    let more: Bool?
}
