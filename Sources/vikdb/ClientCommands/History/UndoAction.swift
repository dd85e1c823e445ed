import FoundationEssentials
import VikClient
import VikWire

/// What an undo does to one key. The page has the same rule in `history-dialog.js`.
enum UndoAction: CaseIterable {
    /// The key was deleted.
    case restore
    /// The key was overwritten, or given a time to live.
    case revert
    /// The key was created.
    case delete
    /// The key was permanent, and may be a live lock or session now. Only a person can tell.
    case claimed
    /// Another write has followed the one that is taken back.
    case changed
    /// An undo must neither bring back a lock or session that has ended, nor remove one that is in use.
    case skip

    /// - Parameter before: nil, or a delete, if the key did not exist.
    init(from before: VikClient.Revision?, to after: VikClient.Revision) {
        if after.key.isInLockQueue || before?.expires == true {
            self = .skip
        } else if before?.value == nil {
            self = after.expires ? .skip : .delete
        } else if after.value == nil {
            self = .restore
        } else if after.hasLease || (after.expires && after.value != before?.value) {
            self = .claimed
        } else {
            self = .revert
        }
    }

    init(_ difference: VikClient.Difference) { self.init(from: difference.before, to: difference.after) }

    var writes: Bool { self == .restore || self == .revert || self == .delete }

    /// In lists of keys, which programs read.
    var name: String { writes ? "\(self)" : self == .changed ? "conflict" : "skip" }
}

extension VikBytes {
    var isInLockQueue: Bool { data.starts(with: LockQueueKeys.root) }
}
