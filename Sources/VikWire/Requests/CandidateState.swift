/// One of the states that an ambiguous time may stand for.
package struct CandidateState: Equatable, Sendable {
    package let index: LogIndex
    /// Its label, which may come from the wrong clock.
    let time: UnixTime?

    package init(index: LogIndex, time: UnixTime?) {
        self.index = index
        self.time = time
    }
}

extension [CandidateState] {
    /// Lists the states, oldest first, with their times and the distances between them.
    ///
    /// - Parameter introduction: the word before each version.
    package func listed(after introduction: String, timeText: (UnixTime) -> String) -> String {
        var texts: [String] = []
        for (position, state) in enumerated() {
            var details = state.time.map { "as of \(timeText($0))" } ?? "before the first known time"
            if position > 0 { details += ", \(state.index - self[position - 1].index) versions later" }
            texts.append("\(introduction) \(state.index) (\(details))")
        }
        if count == 1 { texts.append("a state that is no longer kept") }
        return texts.joined(separator: " or ")
    }
}
