/// Identifies a waiting write whose keys are being read.
package struct PrefetchTicket: Sendable {
    /// Its number in the queue of its class.
    let number: UInt64
    let `class`: WriteCost.Class
    /// What it counts for among the writes that are being prefetched.
    let amount: Int
}
