import Glibc
import VikPlatform

/// A file that only its owner, its group and root may read, and only its owner and root may modify.
package enum PrivateFile {
    /// The attributes of a file or directory, as reported by `stat`.
    package struct Facts {
        package var mode: UInt32
        package var owner: UInt32

        package init(mode: UInt32, owner: UInt32) {
            self.mode = mode
            self.owner = owner
        }
    }

    /// Why the file cannot be used, in one sentence.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    package enum Format {
        /// Returned in UTF-8.
        case text
        /// Returned as it is. Only the ASCII blocks matter, and OpenSSL writes Latin-1 between them.
        case pem
    }

    /// Explains why others could read or have written the file, and how to fix that. Returns nil if it is private.
    ///
    /// - Parameter isPublic: others may read the file, but not modify it.
    package static func objection(
        to file: Facts, in folders: [Facts], as user: UInt32, isPublic: Bool = false
    ) -> String? {
        if !file.isRegular { return "it is not a regular file; copy its contents to one" }
        if file.owner != user, file.owner != 0 {
            return "user \(file.owner) owns it; chown it to root or to the user that runs vikdb"
        }
        if !isPublic, file.mode & (S_IROTH | S_IWOTH) != 0 { return "everybody can read or change it; chmod o= it" }
        if file.mode & S_IWOTH != 0 { return "everybody can change it; chmod o-w it" }
        if file.mode & S_IWGRP != 0 { return "its group can change it; chmod g-w it" }
        // With the sticky bit, as in /tmp, only owners can replace their files.
        if folders.contains(where: { $0.mode & S_IWOTH != 0 && $0.mode & S_ISVTX == 0 }) {
            return "everybody can replace it; chmod o-w its folder"
        }
        return nil
    }

    /// - Parameter isPublic: others may read the file, such as a certificate, but not modify it.
    package static func read(_ path: String, as format: Format = .text, maxBytes: Int, isPublic: Bool = false)
        throws(Failure) -> [UInt8]
    {
        // Without O_NONBLOCK, opening a FIFO would block.
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)
        guard descriptor >= 0 else { throw lastError() }
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw lastError() }
        let file = Facts(status)
        // A pipe has no parent directory.
        let folders = file.isRegular ? [try folder(of: path), try folder(of: try target(of: descriptor))] : []
        if let objection = objection(to: file, in: folders, as: geteuid(), isPublic: isPublic) {
            throw Failure(description: objection)
        }
        if format == .pem { return try contents(descriptor, maxBytes: maxBytes) }
        // By now, the path may lead to a file that was not checked.
        return try text(of: descriptor, at: "/proc/self/fd/\(descriptor)", maxBytes: maxBytes)
    }

    /// How a message names the file of a flag. Instead of a path, the flag may have been given the secret itself, so
    /// the path appears only if it, or a directory that it names, exists.
    package static func label(_ flag: String, _ path: String) -> String {
        // Base64 may begin with a slash.
        let directory: String? = path.splitAtLastSlash.directory.flatMap { $0.allSatisfy("/".contains) ? nil : $0 }
        let isPath: Bool = [path, directory].compactMap(\.self).contains { access($0, F_OK) == 0 }
        return isPath ? "\(flag) \(path)" : "the file of \(flag)"
    }

    /// Reads a file without checking its owner or permissions. Blocks on a pipe.
    package static func readUnchecked(_ path: String, as format: Format = .text, maxBytes: Int) throws(Failure)
        -> [UInt8]
    {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY)
        guard descriptor >= 0 else { throw lastError() }
        defer { close(descriptor) }
        if format == .pem { return try contents(descriptor, maxBytes: maxBytes) }
        return try text(of: descriptor, at: path, maxBytes: maxBytes)
    }

    /// The real path of the open file, with symbolic links resolved.
    private static func target(of descriptor: Int32) throws(Failure) -> String {
        guard let path = realpath("/proc/self/fd/\(descriptor)", nil) else { throw lastError() }
        defer { free(path) }
        return String(cString: path)
    }

    private static func folder(of path: String) throws(Failure) -> Facts {
        var status = stat()
        let folder = path.splitAtLastSlash.directory ?? "."
        guard stat(folder, &status) == 0 else { throw lastError() }
        return Facts(status)
    }

    private static func text(of descriptor: Int32, at path: String, maxBytes: Int) throws(Failure) -> [UInt8] {
        let bytes: [UInt8] = try contents(descriptor, maxBytes: maxBytes)
        var status = stat()
        let isRegular: Bool = fstat(descriptor, &status) == 0 && Facts(status).isRegular
        guard let text = isRegular ? SavedText.read(path) : SavedText.decode(utf8: bytes) else {
            throw Failure(description: SavedText.objection)
        }
        return Array(text.utf8)
    }

    private static func contents(_ descriptor: Int32, maxBytes: Int) throws(Failure) -> [UInt8] {
        // Read one extra byte to detect a file that is too long.
        var bytes = [UInt8](repeating: 0, count: maxBytes + 1)
        var count = 0
        while count < bytes.count {
            let read = bytes.withUnsafeMutableBytes {
                Glibc.read(descriptor, $0.baseAddress! + count, $0.count - count)
            }
            if read < 0, errno == EINTR { continue }
            guard read >= 0 else { throw lastError() }
            if read == 0 { break }
            count += read
        }
        guard count <= maxBytes else { throw Failure(description: "it is longer than \(maxBytes) bytes") }
        return Array(bytes.prefix(count))
    }

    private static func lastError() -> Failure { Failure(description: errorText(errno)) }
}

extension PrivateFile.Facts {
    fileprivate init(_ status: stat) {
        self.init(mode: status.st_mode, owner: status.st_uid)
    }

    fileprivate var isRegular: Bool { mode & S_IFMT == S_IFREG }
}
