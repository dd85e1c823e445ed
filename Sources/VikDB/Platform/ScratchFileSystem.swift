import Glibc
import Synchronization

/// Files that only this process sees, and that disappear with it however it ends. They take space in a real directory,
/// but their names exist only in memory, and nothing is synced. Each holds a descriptor until it is removed.
package final class ScratchFileSystem: FileSystem {
    private let directory: String
    private let disk = PosixFileSystem()
    private let files: Mutex<[String: any File]> = Mutex([:])

    package init(in directory: String) {
        self.directory = directory
    }

    package func open(_ path: String, _ mode: OpenMode) throws(StorageError) -> any File {
        try files.withLock { files throws(StorageError) in
            guard mode == .create else {
                guard let file = files[path] else { throw .io(operation: "open", path: path, code: ENOENT) }
                return ScratchFile(path: path, file: file)
            }
            guard files[path] == nil else { throw .io(operation: "open", path: path, code: EEXIST) }
            let name = "\(directory)/vikdb-\(String(UInt64.random(in: .min ... .max), radix: 36))"
            let file = try disk.open(name, .create)
            files[path] = file
            try disk.remove(name)
            return ScratchFile(path: path, file: file)
        }
    }

    package func list(_ directory: String) -> [String] {
        let prefix = directory + "/"
        let paths = files.withLock { Array($0.keys) }
        let pathsInDirectory = paths.filter { $0.hasPrefix(prefix) }
        return pathsInDirectory.map { String($0.dropFirst(prefix.count)) }.sorted()
    }

    package func rename(_ source: String, to target: String) throws(StorageError) {
        try files.withLock { files throws(StorageError) in
            guard let file = files.removeValue(forKey: source) else {
                throw .io(operation: "rename", path: source, code: ENOENT)
            }
            files[target] = file
        }
    }

    package func remove(_ path: String) { files.withLock { $0[path] = nil } }
    package func exists(_ path: String) -> Bool { files.withLock { $0[path] != nil } }
    package func createDirectory(_ path: String) {}
    package func syncDirectory(_ directory: String) {}

    package func availableBytes(_ directory: String) throws(StorageError) -> UInt64 {
        try disk.availableBytes(self.directory)
    }

    package func lock(_ path: String, create: Bool) throws(StorageError) -> any FileLock {
        throw .io(operation: "lock", path: path, code: ENOLCK)
    }
}

/// Forwards to a real file, but skips the calls that only serve durability.
private final class ScratchFile: File {
    let path: String
    private let file: any File

    init(path: String, file: any File) {
        self.path = path
        self.file = file
    }

    func size() throws(StorageError) -> UInt64 { try file.size() }

    func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(StorageError) -> Int {
        try file.read(at: offset, into: buffer)
    }

    func readIfCached(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) -> Bool {
        file.readIfCached(at: offset, into: buffer)
    }

    func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(StorageError) {
        try file.write(bytes, at: offset)
    }

    func allocate(_ size: UInt64) throws(StorageError) { try file.allocate(size) }
    func truncate(to size: UInt64) throws(StorageError) { try file.truncate(to: size) }
    func writeBack(_ count: Int, at offset: UInt64) {}
    func forgetCopies(in range: Range<UInt64>) {}
    func sync() {}
}
