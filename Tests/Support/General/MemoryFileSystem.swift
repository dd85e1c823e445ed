import Glibc
import Synchronization
import VikPlatform

/// An in-memory disk on which a crash loses, keeps or tears unsynced data, as a seeded generator decides.
///
/// Written bytes are durable once their file is synced; names that were created, renamed or removed are durable once
/// their directory is synced. Any thread; the whole disk is one value behind one lock.
package final class MemoryFileSystem: FileSystem {
    /// What a crash does to bytes and names that were not synced.
    package enum Keep: Sendable, CaseIterable {
        case none
        case all
        /// Each 512-byte sector ends up in any of the states it went through, independently of its neighbours. Each
        /// directory change is kept or lost, independently of earlier ones.
        case random
    }

    /// What becomes of the cached pages whose sync has failed.
    package enum PageCache: Sendable, CaseIterable {
        /// As on ext4 in Linux 6.12, writing and syncing them again has no effect until they have been dropped.
        case losesRewrites
        /// They stay despite any advice to drop them, but can be written again.
        case ignoresAdvice
    }

    /// Reads that go wrong although the medium is intact. Those that the page cache serves are not affected.
    package struct ReadFault: Sendable {
        /// The end of the paths that it affects.
        package let suffix: String
        /// Whether a read returns a wrong bit instead of EIO.
        package let flipsBit: Bool

        package init(suffix: String, flipsBit: Bool = false) {
            self.suffix = suffix
            self.flipsBit = flipsBit
        }
    }

    private let disk: Mutex<Disk>
    private let currentReadFault: Mutex<ReadFault?> = Mutex(nil)
    fileprivate let reads = Atomic<UInt64>(0)

    /// - Parameter capacity: the size in bytes; writes beyond it fail as on a full device.
    package init(capacity: Int = .max) {
        disk = Mutex(Disk(capacity: capacity))
    }

    private init(_ disk: Disk) {
        self.disk = Mutex(disk)
    }

    package func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        try call("open", path) { disk throws(StorageError) in
            let id = try disk.open(path, mode)
            return MemoryFile(path: path, id: id, epoch: disk.epoch, fileSystem: self)
        }
    }

    package func createDirectory(_ path: String) throws(StorageError) {
        try call("create directory", path) { disk throws(StorageError) in disk.createDirectory(path) }
    }

    package func list(_ directory: String) throws(StorageError) -> [String] {
        try call("list", directory) { disk throws(StorageError) in try disk.list(directory) }
    }

    package func rename(_ source: String, to target: String) throws(StorageError) {
        try call("rename", source) { disk throws(StorageError) in try disk.rename(source, to: target) }
    }

    package func remove(_ path: String) throws(StorageError) {
        try call("remove", path) { disk throws(StorageError) in try disk.remove(path) }
    }

    package func exists(_ path: String) throws(StorageError) -> Bool {
        try call("stat", path) { disk throws(StorageError) in disk.exists(path) }
    }

    package func notesFirstWrites(_ directory: String) -> Bool { true }

    package func availableBytes(_ directory: String) throws(StorageError) -> UInt64 {
        disk.withLock { disk in UInt64(max(0, disk.capacity - disk.usedBytes)) }
    }

    package func availableFiles(_ directory: String) throws(StorageError) -> UInt64 {
        disk.withLock { disk in UInt64(max(0, disk.fileCapacity - disk.fileCount)) }
    }

    package func syncDirectory(_ directory: String) throws(StorageError) {
        try call("sync directory", directory) { disk throws(StorageError) in try disk.syncDirectory(directory) }
    }

    package func lock(_ path: String, create: Bool) throws(StorageError) -> any FileLock {
        try call("lock", path) { disk throws(StorageError) in
            try disk.lock(path, create: create)
            return MemoryFileLock(path: path, epoch: disk.epoch, fileSystem: self)
        }
    }

    /// Counts and performs one file system call, or fails it if a fault is due.
    fileprivate func call<Result>(
        _ operation: String, _ path: String, onFault: (inout Disk) -> Void = { _ in },
        _ body: (inout Disk) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        let outcome: Swift.Result<Transferred<Result>, StorageError> = disk.withLock { disk in
            do throws(StorageError) {
                if let error = try disk.countCall(operation, path) {
                    onFault(&disk)
                    throw error
                }
                return .success(Transferred(value: try body(&disk)))
            } catch {
                return .failure(error)
            }
        }
        return try outcome.get().value
    }

    /// Looks at a file without counting a call, so that it never uses up a fault. Nil after a crash.
    fileprivate func peek(_ id: Int, epoch: Int, _ body: (Inode) -> Int) -> Int? {
        disk.withLock { disk in disk.epoch == epoch ? disk.nodes[id].map(body) : nil }
    }

    fileprivate func dropFromCache(_ range: Range<Int>, of id: Int, epoch: Int) {
        disk.withLock { disk in
            if disk.epoch == epoch, disk.pageCache == .losesRewrites { disk.nodes[id]?.dropFromCache(range) }
        }
    }

    fileprivate func close(_ id: Int, epoch: Int) {
        disk.withLock { $0.close(id, epoch: epoch) }
    }

    fileprivate func unlock(_ path: String, epoch: Int) {
        disk.withLock { $0.unlock(path, epoch: epoch) }
    }
}

// MARK: - Test controls

extension MemoryFileSystem {
    /// The errno of every call after the crash point, until the crash itself.
    package static let crashedCode = ENODEV

    /// Power loss and restart: unsynced bytes and names survive as `keep` says, all open files and locks are gone,
    /// and faults that were set are cleared.
    package func crash(keep: Keep, using generator: inout some RandomNumberGenerator) {
        disk.withLock { $0.crash(keep: keep, using: &generator) }
    }

    /// A copy with only the data that is certain to survive a power loss at this moment.
    package func durableCopy() -> MemoryFileSystem {
        var copy = disk.withLock { $0 }
        var unused = SystemRandomNumberGenerator()
        copy.crash(keep: .none, using: &unused)
        return MemoryFileSystem(copy)
    }

    /// A copy in the same state, with no process running on it.
    package func copy() -> MemoryFileSystem {
        var copy = disk.withLock { $0 }
        copy.killProcess()
        return MemoryFileSystem(copy)
    }

    /// Replaces the files in `directory` with those from `other`. No process may be running on this disk.
    package func replaceFiles(in directory: String, with other: MemoryFileSystem) {
        let other = other.disk.withLock { $0 }
        disk.withLock { $0.replaceFiles(in: directory, with: other) }
    }

    /// Kills the process but not the machine: nothing is lost, but nothing becomes durable either.
    package func killProcess() {
        disk.withLock { $0.killProcess() }
    }

    /// File system calls so far, failed ones included.
    package var callCount: Int { disk.withLock { $0.callCount } }
    /// The reads so far that would have waited for a real disk.
    package var readCount: UInt64 { reads.load(ordering: .relaxed) }

    /// Lets `count` more calls succeed; those after it fail until the crash.
    package func crashAfter(calls count: Int) {
        disk.withLock { $0.crashPoint = $0.callCount + count }
    }

    /// Whether a call was rejected because of ``crashAfter(calls:)``.
    package var hasReachedCrashPoint: Bool { disk.withLock { $0.callCount > $0.crashPoint } }

    /// Fails the call after the next `count` ones, once, with this errno (`ENOSPC`: as a full device). A write that
    /// fails has written its first half; a sync that fails loses what it should have made durable.
    package func failCall(after count: Int, code: Int32) {
        disk.withLock { $0.faults = [(call: $0.callCount + count + 1, operation: nil, code: code)] }
    }

    /// Fails the next call that does `operation`, once, with this errno.
    package func failNext(_ operation: String, code: Int32) {
        disk.withLock { $0.faults = [(call: 0, operation: operation, code: code)] }
    }

    /// Like ``failNext(_:code:)``, but only after the faults that are already set.
    package func thenFailNext(_ operation: String, code: Int32) {
        disk.withLock { $0.faults.append((call: 0, operation: operation, code: code)) }
    }

    package var hasPendingFault: Bool { disk.withLock { !$0.faults.isEmpty } }

    /// Changes one byte, both in the cache and on the medium.
    package func corrupt(_ path: String, at offset: Int, xor mask: UInt8) {
        disk.withLock { $0.corrupt(path, at: offset, xor: mask) }
    }

    /// The bytes of a file as a reader sees them now.
    package func contents(of path: String) -> [UInt8]? {
        disk.withLock { $0.contents(of: path) }
    }

    /// The capacity in bytes; lowering it fills the disk.
    package var capacity: Int {
        get { disk.withLock { $0.capacity } }
        set { disk.withLock { $0.capacity = newValue } }
    }

    /// The maximum number of files; lowering it exhausts the inodes.
    package var fileCapacity: Int {
        get { disk.withLock { $0.fileCapacity } }
        set { disk.withLock { $0.fileCapacity = newValue } }
    }

    /// Every read of these files fails with EIO, unless it is served from the cache.
    package var unreadablePaths: Set<String> {
        get { disk.withLock { $0.unreadablePaths } }
        set { disk.withLock { $0.unreadablePaths = newValue } }
    }

    /// A copy of the disk does not have it.
    package var readFault: ReadFault? {
        get { currentReadFault.withLock { $0 } }
        set { currentReadFault.withLock { $0 = newValue } }
    }

    package var pageCache: PageCache {
        get { disk.withLock { $0.pageCache } }
        set { disk.withLock { $0.pageCache = newValue } }
    }

    package var fileCount: Int { disk.withLock { $0.fileCount } }

    package var usedBytes: Int { disk.withLock { $0.usedBytes } }

    package var openFileCount: Int { disk.withLock { $0.openFileCount } }
}

/// Carries a value out of the lock's region. The value is made by the port's own calls: a Sendable value, or a fresh
/// object that the disk keeps no reference to.
private struct Transferred<Value>: @unchecked Sendable {
    let value: Value
}

/// An open file: a handle to an inode, invalid after a crash.
private final class MemoryFile: File {
    let path: String
    private let id: Int
    private let epoch: Int
    private let fileSystem: MemoryFileSystem

    init(path: String, id: Int, epoch: Int, fileSystem: MemoryFileSystem) {
        self.path = path
        self.id = id
        self.epoch = epoch
        self.fileSystem = fileSystem
    }

    deinit {
        fileSystem.close(id, epoch: epoch)
    }

    func size() throws(StorageError) -> UInt64 {
        try call("stat") { node throws(StorageError) in UInt64(node.current.size) }
    }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
        fileSystem.reads.add(1, ordering: .relaxed)
        let count = try call("read") { node throws(StorageError) in node.current.read(at: Int(offset), into: buffer) }
        guard count > 0, let fault = fileSystem.readFault, path.hasSuffix(fault.suffix) else { return count }
        guard fault.flipsBit else { throw .io(operation: "read", path: path, code: EIO) }
        buffer[count / 2] ^= 1
        return count
    }

    /// A fixed half of the blocks counts as cached, so that reads take both paths and runs stay reproducible.
    func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool {
        guard (offset &+ UInt64(id)).nonzeroBitCount.isMultiple(of: 2) else { return false }
        return fileSystem.peek(id, epoch: epoch) { $0.current.read(at: Int(offset), into: buffer) } == buffer.count
    }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) {
        let half = UnsafeRawBufferPointer(rebasing: bytes[..<(bytes.count / 2)])
        try fileSystem.call("write", path) { disk in
            disk.nodes[id]?.apply(.write(offset: Int(offset), bytes: Array(half)))
        } _: { disk throws(StorageError) in
            try disk.write(bytes, at: Int(offset), to: id, epoch: epoch, path: path)
        }
    }

    func allocate(_ size: UInt64) throws(StorageError) {
        try fileSystem.call("allocate", path) { disk throws(StorageError) in
            try disk.allocate(Int(size), to: id, epoch: epoch, path: path)
        }
    }

    func truncate(to size: UInt64) throws(StorageError) {
        try call("truncate") { node throws(StorageError) in node.apply(.resize(Int(size))) }
    }

    func writeBack(_ count: Int, at offset: UInt64) throws(StorageError) {
        try call("write back") { _ throws(StorageError) in }
    }

    func forgetCopies(in range: Range<UInt64>) {
        fileSystem.dropFromCache(Int(range.lowerBound)..<Int(range.upperBound), of: id, epoch: epoch)
    }

    func sync() throws(StorageError) {
        try fileSystem.call("sync", path) { disk in
            let cache = disk.pageCache
            disk.nodes[id]?.failSync(cache)
        } _: { disk throws(StorageError) in
            try disk.withNode(id, epoch: epoch, "sync", path) { node throws(StorageError) in node.sync() }
        }
    }

    private func call<Result>(
        _ operation: String, _ body: (inout Inode) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        try fileSystem.call(operation, path) { disk throws(StorageError) in
            try disk.withNode(id, epoch: epoch, operation, path, body)
        }
    }
}

private final class MemoryFileLock: FileLock {
    private let path: String
    private let epoch: Int
    private let fileSystem: MemoryFileSystem

    init(path: String, epoch: Int, fileSystem: MemoryFileSystem) {
        self.path = path
        self.epoch = epoch
        self.fileSystem = fileSystem
    }

    deinit {
        fileSystem.unlock(path, epoch: epoch)
    }
}
