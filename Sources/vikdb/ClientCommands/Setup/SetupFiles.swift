import Glibc
import VikNetwork
import VikPlatform

/// The settings in a node's `-config` file, without those of the environment and the command line.
struct SettingsFile {
    private(set) var values: [String: String] = [:]

    /// - Throws: ``Misuse`` if a line is not a setting.
    init(contents: [UInt8]) throws(Misuse) {
        let text = String(decoding: contents, as: UTF8.self)
        for line in text.split(whereSeparator: \.isNewline) {
            guard let (name, value) = try SettingsText.setting(line) else { continue }
            values[name] = try SettingsText.value(value)
        }
    }

    subscript(name: String) -> String? { values[name] }
}

/// Reads and writes the small files of `vikdb setup`.
enum SetupFiles {
    // The names that a cluster's directory and a node's directory share.
    static let authority: String = "ca.pem"
    static let clusterSecret: String = "cluster.secret"
    static let rootToken: String = "root.token"

    private static let maxBytes: Int = 1 << 20

    /// Nil if there is no such file.
    static func read(_ path: String) throws(CommandFailure) -> [UInt8]? {
        if access(path, F_OK) != 0, errno == ENOENT { return nil }
        do throws(PrivateFile.Failure) {
            return try PrivateFile.readUnchecked(path, maxBytes: maxBytes)
        } catch {
            throw CommandFailure("\(path): \(error)")
        }
    }

    /// The root token in a file, as a client sends it; nil if the file is missing, or has only comments.
    static func rootToken(at path: String) throws(CommandFailure) -> String? {
        guard let file = try read(path) else { return nil }
        let lines = String(decoding: file, as: UTF8.self).split(whereSeparator: \.isNewline)
        let words = lines.map(\.trimmed).filter { !$0.hasPrefix("#") }.joined(separator: "\n")
        do throws(PrivateFile.Failure) {
            guard let token = try TokenFile.text(in: Array(words.utf8)) else { return nil }
            _ = try TokenFile.rootToken(Array(token.utf8))
            return token
        } catch {
            throw CommandFailure("\(path): \(error)")
        }
    }

    /// Creates or replaces a file atomically and durably. Its mode does not depend on the umask.
    ///
    /// - Parameter path: includes a directory.
    static func write(_ bytes: [UInt8], to path: String, mode: mode_t = 0o600, group: gid_t? = nil)
        throws(CommandFailure)
    {
        do {
            try NewFile.write(bytes, to: path, mode: mode, access: .exact(group: group))
            try PosixFileSystem().syncDirectory(path.splitAtLastSlash.directory ?? ".")
        } catch {
            throw CommandFailure("\(error)")
        }
    }

    /// Replaces the contents of a file atomically. Its owner and mode stay, and so does a link to it.
    static func edit(_ name: String, _ change: ([UInt8]) -> [UInt8]) throws(CommandFailure) {
        let path = PosixFileSystem().canonicalPath(name)
        var status = stat()
        guard let contents = try read(path), stat(path, &status) == 0 else {
            throw CommandFailure("\(name) is missing")
        }
        try write(change(contents), to: path, mode: status.st_mode & 0o777, group: status.st_gid)
        // Only root can, and only root needs to.
        chown(path, status.st_uid, status.st_gid)
    }

    /// Creates a directory and its parents, unless it exists.
    ///
    /// - Returns: whether it is new.
    @discardableResult
    static func createDirectory(_ path: String, mode: mode_t) throws(CommandFailure) -> Bool {
        do throws(StorageError) {
            guard try !PosixFileSystem().exists(path) else { return false }
            try PosixFileSystem().createDirectory(path)
        } catch {
            throw CommandFailure("\(error)")
        }
        guard chmod(path, mode) == 0 else { throw CommandFailure("\(path): \(errorText(errno))") }
        return true
    }

    /// The names in a directory; none if it does not exist.
    static func list(_ directory: String) throws(CommandFailure) -> [String] {
        if access(directory, F_OK) != 0, errno == ENOENT { return [] }
        do throws(StorageError) {
            return try PosixFileSystem().list(directory).filter { $0 != "lost+found" }
        } catch {
            throw CommandFailure("\(error)")
        }
    }
}
