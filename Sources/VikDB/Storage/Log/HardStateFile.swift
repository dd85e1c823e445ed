import NIOCore
import VikPlatform
import VikWire

/// The file that holds the `HardState`; used on the log lane only.
///
/// Saves alternate between two slots, so that the previous state stays intact until the next one is complete. Each slot
/// holds two copies in separate sectors: a torn save damages at most one of them, and so does a flipped bit. A slot
/// without an intact copy is therefore corrupt and never mistaken for a torn save: falling back to an older vote would
/// be unsafe.
package struct HardStateFile: Sendable {
    package static let fileName = "hard-state"
    package static let magic: UInt64 = 0x56_69_6b_44_42_68_73_74  // "VikDBhst"
    package static let version: UInt32 = 1
    private static let copyBytes = 64
    /// Bytes from one copy to the next: the largest sector size of a disk.
    private static let copyDistance = 4096
    private static let fileBytes = 4 * copyDistance

    /// One copy of a saved state.
    package struct Copy {
        /// The sequence number of the save.
        package var sequence: UInt64
        package var state: HardState
        /// How far the log was durable when the state was saved. A log that ends before this position has lost data.
        package var logDurable: LogPosition

        /// Used to read a log that has no hard state.
        static let none = Copy(sequence: 0, state: HardState(), logDurable: .start)
    }

    private(set) var current: Copy
    private let file: any File

    /// Creates the file with the initial state, under a temporary name until it is complete.
    ///
    /// - Throws: Any ``StorageError`` from the file system.
    init(creatingIn directory: String, _ fileSystem: any FileSystem) throws(StorageError) {
        let path = directory + "/" + Self.fileName
        let temporary = path + ".tmp"
        do {
            let file = try fileSystem.open(temporary, .create)
            try file.allocate(UInt64(Self.fileBytes))
            for sequence in UInt64(0)...1 {
                try Self.write(Copy(sequence: sequence, state: HardState(), logDurable: .start), to: file)
            }
            try file.sync()
        }
        try fileSystem.replaceFile(at: path, by: temporary)
        try self.init(openingIn: directory, fileSystem)
    }

    /// Reads the state from the disk, since the page cache may hold a save whose sync has failed.
    ///
    /// - Throws: `.corrupt` if a slot has no intact copy or a save is missing, `.incompatible` if a newer build wrote
    ///   the file, or a file system error.
    init(openingIn directory: String, _ fileSystem: any FileSystem) throws(StorageError) {
        file = try fileSystem.open(directory + "/" + Self.fileName, .readWrite)
        try file.syncAndDropCache(in: 0..<UInt64(Self.fileBytes))
        current = try Self.newest(of: try Self.copies(in: file), path: file.path)
    }

    /// Writes the current save again, in case it was read from the page cache after all. Otherwise the next save could
    /// leave a gap between the two slots on the disk.
    func makeDurable() throws(StorageError) {
        try Self.write(current, to: file)
        try file.sync()
    }

    /// Saves `state`, which is durable when this returns.
    ///
    /// - Throws: `.full` if there is no room, in which case the previous state is intact and the save can be retried.
    ///   Any other file system error is permanent.
    mutating func save(_ state: HardState, logDurable: LogPosition) throws(StorageError) {
        let next = Copy(sequence: current.sequence + 1, state: state, logDurable: logDurable)
        try Self.write(next, to: file)
        do throws(StorageError) {
            try file.sync()
        } catch {
            throw error.asFinal
        }
        current = next
    }

    private static func offset(slot: UInt64) -> UInt64 {
        (slot % 2) * 2 * UInt64(copyDistance)
    }

    private static func write(_ copy: Copy, to file: any File) throws(StorageError) {
        var bytes = ByteBuffer()
        bytes.writeMultipleIntegers(
            magic, version, UInt32(0), copy.sequence, copy.state.term.rawValue, copy.state.vote.rawValue,
            copy.state.commit.rawValue,
            copy.logDurable.rawValue, UInt32(0))
        bytes.writeInteger(Checksum.crc32(bytes))
        var slot = bytes
        slot.writeRepeatingByte(0, count: copyDistance - copyBytes)
        slot.writeBuffer(&bytes)
        try file.write(slot, at: offset(slot: copy.sequence))
    }

    /// The four copies in file order, two for each slot; nil for one that is damaged or belongs to the other slot.
    package static func copies(in file: any File) throws(StorageError) -> [Copy?] {
        var copies: [Copy?] = []
        for slot in UInt64(0)...1 {
            for number in UInt64(0)...1 {
                copies.append(try copy(in: file, at: offset(slot: slot) + number * UInt64(copyDistance), slot: slot))
            }
        }
        return copies
    }

    package static func offset(copy: Int) -> UInt64 { UInt64(copy * copyDistance) }

    /// The current copy.
    ///
    /// - Throws: `.corrupt` if a slot has no intact copy, or the save before the newest one is missing.
    package static func newest(of copies: [Copy?], path: String) throws(StorageError) -> Copy {
        let slots = (
            try newest(ofSlot: 0, copies.prefix(2), path: path), try newest(ofSlot: 1, copies.suffix(2), path: path)
        )
        let (newest, other) = slots.0.sequence > slots.1.sequence ? slots : (slots.1, slots.0)
        // Each save is durable before the next one starts.
        guard other.sequence + 1 == newest.sequence else {
            throw .corrupt(
                path: path, offset: offset(slot: other.sequence ^ 1), reason: "save \(newest.sequence - 1) is missing")
        }
        return newest
    }

    private static func newest(
        ofSlot slot: UInt64, _ copies: ArraySlice<Copy?>, path: String
    ) throws(StorageError) -> Copy {
        guard let newest = copies.compactMap(\.self).max(by: { $0.sequence < $1.sequence }) else {
            throw .corrupt(
                path: path, offset: offset(slot: slot), reason: "neither copy of the hard state is intact")
        }
        return newest
    }

    private static func copy(in file: any File, at offset: UInt64, slot: UInt64) throws(StorageError) -> Copy? {
        let bytes = try file.bytes(at: offset, count: copyBytes)
        guard
            let (magic, version, _, sequence, term, vote, commit, logDurable, _, checksum) =
                bytes.getMultipleIntegers(
                    at: 0,
                    as: (UInt64, UInt32, UInt32, UInt64, UInt64, UInt64, UInt64, UInt64, UInt32, UInt32).self),
            magic == Self.magic, checksum == Checksum.crc32(bytes.getSlice(at: 0, length: copyBytes - 4)!)
        else { return nil }
        guard version == Self.version else {
            throw .incompatible(path: file.path, reason: "hard state format \(version) is not known")
        }
        guard max(sequence, commit) <= WireLimits.maxIndex.rawValue, term <= WireLimits.maxTerm.rawValue else {
            throw .corrupt(path: file.path, offset: offset, reason: "the hard state has an impossible number")
        }
        // A misdirected write: this copy belongs to the other slot.
        guard sequence % 2 == slot else { return nil }
        return Copy(
            sequence: sequence,
            state: HardState(
                term: Term(rawValue: term), vote: MemberID(rawValue: vote), commit: LogIndex(rawValue: commit)),
            logDurable: LogPosition(rawValue: logDurable))
    }
}
