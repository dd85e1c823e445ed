import VikPlatform
import VikWire

/// A file of a running node that is read again in steps, to verify its checksums. Before the first step it is closed.
protocol FileScrub: Sendable {
    /// How much there is to read.
    var bytes: UInt64 { get }
    /// Whether the store still needs the file. Any other may be removed at any time, or read as zeros.
    var isLive: Bool { get }
    /// Whether it holds only earlier versions of keys.
    var isHistory: Bool { get }

    /// Reads about `bytes` more.
    ///
    /// - Returns: whether that was the rest.
    mutating func read(bytes: Int) throws(StorageError) -> Bool
}

/// The errors that a scrub has met.
package struct ScrubFindings: Sendable {
    package private(set) var damage: [FileDamage] = []
    /// The first error that says nothing about its file, which therefore was not checked.
    package private(set) var obstacle: StorageError?

    mutating func add(_ error: StorageError, inHistory: Bool = false) {
        // Every file that is read belongs to the store.
        let missing = error.isNoSuchPath ? FileDamage(path: error.path, offset: nil, reason: "it is missing") : nil
        if var found = missing ?? FileDamage(error) {
            // A segment's header is also read with the segment before it.
            let isKnown = damage.contains { $0.file == found.file }
            guard !isKnown, damage.count < CheckResults.maxDamagedFiles else { return }
            found.isInHistory = inHistory
            damage.append(found)
        } else if obstacle == nil {
            obstacle = error
        }
    }

    /// Reads a small file, and once more if that fails.
    mutating func verify(_ read: () throws(StorageError) -> Void) {
        if (try? read()) != nil { return }
        do throws(StorageError) {
            try read()
        } catch {
            add(error)
        }
    }
}
