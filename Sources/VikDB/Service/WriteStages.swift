import NIOCore

/// Where a leader's write spent its time.
///
/// A class, so that the replies that come without one stay small.
public final class WriteStages: Sendable {
    /// Until it was proposed: without a leader it waits for one.
    package let queue: TimeAmount
    /// Until its entry was durable here, or committed by others if that came first.
    package let log: TimeAmount
    /// Until its entry was committed.
    package let replicate: TimeAmount
    /// Until it was applied.
    package let apply: TimeAmount

    package init(queue: TimeAmount, log: TimeAmount, replicate: TimeAmount, apply: TimeAmount) {
        self.queue = queue
        self.log = log
        self.replicate = replicate
        self.apply = apply
    }
}
