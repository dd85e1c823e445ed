/// Decides when to repeat a message about a persistent condition. It is logged immediately, then at intervals that
/// double up to a limit, and immediately again if the text changes.
package struct Reminder<Clock: TickClock> {
    private let first: TickDuration<Clock>
    private let longest: TickDuration<Clock>
    private var text: String?
    private var next = TickInstant<Clock>.start
    private var interval = TickDuration<Clock>.zero

    package init(first: TickDuration<Clock>, longest: TickDuration<Clock>) {
        self.first = first
        self.longest = longest
    }

    /// Whether to log `text` now. Pass nil once the condition has cleared.
    package mutating func isDue(_ text: String?, at now: TickInstant<Clock>) -> Bool {
        guard let text else {
            self.text = nil
            return false
        }
        if text != self.text {
            self.text = text
            interval = first
        } else if now < next {
            return false
        } else {
            interval = min(2 * interval, longest)
        }
        next = now + interval
        return true
    }
}
