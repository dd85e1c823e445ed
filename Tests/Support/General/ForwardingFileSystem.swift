import VikPlatform

/// A file system that forwards each call to its disk. A conforming type implements only the calls that it changes.
package protocol ForwardingFileSystem: FileSystem {
    associatedtype Disk: FileSystem
    var disk: Disk { get }
}

extension ForwardingFileSystem {
    package func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File { try disk.open(path, mode) }
    package func createDirectory(_ path: String) throws(StorageError) { try disk.createDirectory(path) }
    package func list(_ directory: String) throws(StorageError) -> [String] { try disk.list(directory) }
    package func rename(_ source: String, to target: String) throws(StorageError) {
        try disk.rename(source, to: target)
    }
    package func remove(_ path: String) throws(StorageError) { try disk.remove(path) }
    package func exists(_ path: String) throws(StorageError) -> Bool { try disk.exists(path) }
    package func canonicalPath(_ directory: String) -> String { disk.canonicalPath(directory) }
    package func syncDirectory(_ directory: String) throws(StorageError) { try disk.syncDirectory(directory) }
    package func availableBytes(_ directory: String) throws(StorageError) -> UInt64 {
        try disk.availableBytes(directory)
    }
    package func availableFiles(_ directory: String) throws(StorageError) -> UInt64 {
        try disk.availableFiles(directory)
    }
    package func notesFirstWrites(_ directory: String) -> Bool { disk.notesFirstWrites(directory) }
    package func lock(_ path: String, create: Bool) throws(StorageError) -> any FileLock {
        try disk.lock(path, create: create)
    }
}

/// An open file that forwards each call to `file`.
package protocol ForwardingFile: File {
    var file: any File { get }
}

extension ForwardingFile {
    package var path: String { file.path }
    package func size() throws(StorageError) -> UInt64 { try file.size() }
    package func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
        try file.read(at: offset, into: buffer)
    }
    package func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool {
        file.readIfCached(at: offset, into: buffer)
    }
    package func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) {
        try file.write(bytes, at: offset)
    }
    package func allocate(_ size: UInt64) throws(StorageError) { try file.allocate(size) }
    package func truncate(to size: UInt64) throws(StorageError) { try file.truncate(to: size) }
    package func writeBack(_ count: Int, at offset: UInt64) throws(StorageError) {
        try file.writeBack(count, at: offset)
    }
    package func forgetCopies(in range: Range<UInt64>) { file.forgetCopies(in: range) }
    package func sync() throws(StorageError) { try file.sync() }
}
