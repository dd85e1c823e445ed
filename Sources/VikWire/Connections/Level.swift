/// Determines what a cluster's log and state may contain. A release that extends them adds at least one level for its
/// additions, and a cluster moves to that level once all members support it (invariant 38).
///
/// Limits that affect an entry's outcome also belong here, because members on different builds must reach the same
/// result.
package enum Level: UInt16, Comparable, CaseIterable, CustomStringConvertible, Sendable {
    /// Commands and configurations.
    case first = 1
    /// Transactions and forwarded writes.
    case transactions = 2
    /// The cluster's clock, expiring keys and leases.
    case lifetimes = 3
    /// Idempotency keys, which make writes safe to retry.
    case idempotencyKeys = 4
    /// Cleanup entries, and idempotency keys with a ``IdempotencyKey/Fingerprint``, which lease commands may have too.
    case cleanup = 5
    /// Increments and touches, and a record of each put's metadata for watchers.
    case counters = 6
    /// Tokens, and leases and idempotency keys that belong to one.
    case tokens = 7
    /// Lease ids that differ between clusters or are chosen by the client, conditions on counters and ranges, and
    /// ranges read in transactions.
    case leaseIDs = 8
    /// History commands, the authors of entries, and the right to read history.
    case history = 9
    /// Archive commands, and the right to take backups.
    case archive = 10
    /// Time labels that form runs, so that a wrong clock spoils only its own.
    case labelRuns = 11
    /// Archivers report their newest full backup, and can withdraw a report.
    case backupReports = 12
    /// Every put changes a key's ``KeyMetadata/etcdVersion``, and a put cannot keep the expiry of a missing key.
    case safeDefaults = 13
    /// Idempotency keys that name a slot share its one record, and no token loses a key of its share to another.
    case slots = 14

    /// The lowest level at which entries are written. The levels below it are still read and applied.
    package static let oldest: Level = .backupReports
    package static let newest = Level.allCases.last!

    /// The highest level supported by both this build and a node that speaks the given protocol version.
    package init(ofVersion version: UInt16) {
        self = Level(rawValue: min(version, Level.newest.rawValue)) ?? .first
    }

    package var description: String { "\(rawValue)" }

    package static func < (left: Level, right: Level) -> Bool { left.rawValue < right.rawValue }

    /// The maximum number of keys that one entry may delete by range.
    package var maxDeletedKeys: Int { 1_000 }
    /// The maximum number of keys that one transaction may test by range, and as many that it may read.
    package var maxRangeKeys: Int { 1_000 }
    /// The maximum number of value bytes that one transaction may compare by range.
    package var maxRangeBytes: Int { 4 << 20 }
}
