import Glibc

/// Creates temporary files and directories. They have random names, and only their owner can read them.
package enum TemporaryStorage {
    /// The directory that `TMPDIR` names; nil if that is unset or empty.
    package static var configuredDirectory: String? {
        guard let value = getenv("TMPDIR") else { return nil }
        let directory = String(cString: value)
        return directory.isEmpty ? nil : directory
    }

    package static var defaultDirectory: String { configuredDirectory ?? "/tmp" }

    /// Creates a file without a name, which vanishes with the last process that has it open, however that ends.
    ///
    /// - Returns: a descriptor for reading and writing, which the caller must close.
    package static func createUnnamedFile(in directory: String) throws(SystemCallFailure) -> Int32 {
        var path = Array("\(directory)/vikdb-XXXXXX".utf8CString)
        let descriptor = mkstemp(&path)
        guard descriptor >= 0 else { throw SystemCallFailure(code: errno) }
        guard unlink(path) == 0 else {
            let failure = SystemCallFailure(code: errno)
            close(descriptor)
            throw failure
        }
        return descriptor
    }

    /// - Returns: the path of a new directory, which the caller must remove.
    package static func createDirectory(in parent: String, prefix: String) throws(SystemCallFailure) -> String {
        var path = Array("\(parent)/\(prefix)-XXXXXX".utf8CString)
        guard mkdtemp(&path) != nil else { throw SystemCallFailure(code: errno) }
        let withoutTerminator = path.dropLast().map(UInt8.init(bitPattern:))
        return String(decoding: withoutTerminator, as: UTF8.self)
    }
}
