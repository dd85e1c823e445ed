import VikPlatform
import VikWire

/// What admission knows about expiry. The two hold each other back: admission delays new deadlines while expiry is
/// overdue, and expiry waits for the renewals and touches that arrived in time (invariant 42).
struct ExpiryStatus {
    /// Whether this node leads, and deadlines fall due faster than it expires them.
    let isOverdue: Bool
    /// The deadlines that the last scan found due, and that no clock entry names yet.
    let dueDeadlines: [Deadline]
    /// The tick at which that scan finished. A renewal or touch that had arrived by then is *timely*. Later ones do not
    /// delay these deadlines, so a stream of them cannot prevent expiry.
    let foundAt: NodeInstant
}
