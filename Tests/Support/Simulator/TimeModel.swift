import VikTestSupport
import VikWire

/// The committed time labels, and the states that a node may return for a time. It searches them one by one, and shares
/// no code with the node.
struct TimeModel: CustomStringConvertible {
    private var commands: [(index: LogIndex, command: HistoryCommand)] = []

    private struct Label {
        var index: LogIndex
        var time: UnixTime
        var beginsRun = false
        var isStep = false
    }

    var labelCount: Int { commands.count }

    var description: String {
        labels(through: .max).map { "\($0.index): \($0.time)" + ($0.beginsRun ? " (new run)" : "") }
            .joined(separator: ", ")
    }

    mutating func note(_ command: HistoryCommand, at index: LogIndex) { commands.append((index, command)) }

    private func labels(through applied: LogIndex) -> [Label] {
        var labels: [Label] = []
        for (index, command) in commands where index <= applied {
            switch command {
            case .label(let time, _):
                let capped = labels.first { $0.time >= time }
                labels.removeAll { $0.time >= time }
                labels.append(Label(index: capped?.index ?? index, time: time))
            case .runLabel(let time, _, let cause):
                let last = labels.last?.time ?? time
                let step = Int(time.seconds) - Int(last.seconds)
                let beginsRun = step < -2 || cause == .clockStep || cause == .newLeader && step > 2
                labels.append(
                    Label(
                        index: index, time: beginsRun ? time : max(time, last), beginsRun: beginsRun,
                        isStep: cause == .clockStep))
            case .forget, .compact: break
            }
        }
        return labels
    }

    /// Whether a node that has applied `applied` may return the state at `index` for the start of a second.
    func allows(_ index: LogIndex, at time: UnixTime, applied: LogIndex) -> Bool {
        let labels = labels(through: applied)
        let crossings = zip(labels, labels.dropFirst()).filter { $0.time < time && time <= $1.time }.map(\.1)
        let withinRuns = crossings.filter { !$0.beginsRun }
        guard withinRuns.isEmpty else { return withinRuns.map(\.index) == [index + 1] }
        if index == 0 { return labels.allSatisfy { time <= $0.time } }
        if let step = labels.firstIndex(where: { $0.isStep && $0.index == index + 1 }), step >= 2, index < applied {
            // The last write before a step must be earlier than the time, even if the clock was behind all along.
            let error = Int(labels[step].time.seconds) - Int(labels[step - 1].time.seconds)
            if Int(labels[step - 2].time.seconds) + error >= Int(time.seconds) { return false }
        }
        return crossings.contains { $0.index == index + 1 } || index == applied && labels.last?.time ?? time < time
    }

    /// Whether any clock was noticeably wrong. Otherwise no time is ambiguous.
    var hasWrongClock: Bool {
        let labels = labels(through: .max)
        let wentBack = zip(labels, labels.dropFirst()).contains { $1.time < $0.time }
        return wentBack
            || commands.contains { if case .runLabel(_, _, .clockStep) = $0.command { true } else { false } }
    }
}
