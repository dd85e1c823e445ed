import VikClient

/// Decides how far back each key goes when only some versions are taken back. It does no I/O.
///
/// A key returns to its state before the last unbroken series of those versions. Later writes count only if
/// they have left a difference, so that undos can follow each other.
package struct ChosenWrites {
    package enum Fate: Equatable {
        /// Another version has written the key since.
        case changed
        /// It returns to its state at this version.
        case returns(to: UInt64)
    }

    private let versions: VersionList
    /// Only the keys that the versions wrote.
    package private(set) var fates: [VikBytes: Fate] = [:]
    private var key: VikBytes?
    /// Whether that key has had a write by another version, which ends its series.
    private var hasOtherWrite: Bool = false
    /// The oldest write of the series so far.
    private var seriesStart: UInt64?

    package init(_ versions: VersionList) { self.versions = versions }

    /// Call it for each write from the first to the last of the versions, key by key, and newest first.
    package mutating func note(writeOf key: VikBytes, at index: UInt64) {
        if key != self.key {
            self.key = key
            hasOtherWrite = false
            seriesStart = nil
        }
        guard versions.contains(index) else {
            if !hasOtherWrite, let seriesStart { fates[key] = .returns(to: seriesStart - 1) }
            hasOtherWrite = true
            return
        }
        if !hasOtherWrite {
            seriesStart = index
            fates[key] = .returns(to: versions.first - 1)
        } else if seriesStart == nil {
            fates[key] = .changed
        }
    }

    /// The key differs from its state at the last of the versions.
    package mutating func noteLaterChange(of key: VikBytes) {
        if fates[key] != nil { fates[key] = .changed }
    }
}
