import FoundationEssentials
import Glibc
import VikClient
import VikPlatform
import VikWire

/// The directory that `vikdb sync` reads. Its files are named by their relative paths, as bytes, since those need not
/// be UTF-8. Calls block.
final class SyncDirectory: SyncSource {
    private let path: String
    private let trims: Bool
    /// Files are opened relative to it, so that every path that fits in a key also fits in `PATH_MAX`.
    private let descriptor: Int32
    let hasHiddenNames: Bool = false

    /// - Parameter trims: whether values lose one final line ending.
    init(_ path: String, trims: Bool) throws(CommandFailure) {
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw CommandFailure("\(path): \(errorText(errno))", status: EX_IOERR) }
        self.path = path.utf8.last == SyncPlanner.separator ? path : path + "/"
        self.trims = trims
    }

    deinit {
        close(descriptor)
    }

    /// Lists the files at any depth, and checks that each can become a key.
    func list(prefixBytes: Int) throws(CommandFailure) -> SyncListing {
        var listing = SyncListing()
        var folders: [[UInt8]] = [[]]
        while let folder = folders.popLast() {
            let entries: [[UInt8]] = try entries(of: folder).filter { $0 != Array(".".utf8) && $0 != Array("..".utf8) }
            // A submodule whose checkout has failed has only this entry.
            if entries.allSatisfy({ $0 == Array(".git".utf8) }) { listing.emptyFolders.append(folder) }
            for entry in entries {
                let name = folder + entry
                guard !SyncPlanner.isHidden(entry) else {
                    listing.hidden.append(name)
                    continue
                }
                guard prefixBytes + name.count <= WireLimits.maxKeyBytes else {
                    throw failure(name, "its key would exceed 4 KiB", status: ClusterStatus.rejected)
                }
                let status = try status(of: name)
                if status.st_mode & S_IFMT == S_IFDIR {
                    folders.append(name + [SyncPlanner.separator])
                } else {
                    try requireValue(name, status)
                    listing.files.append(name)
                }
            }
            StandardError.writeProgress("vikdb sync: found \(listing.files.count) files")
        }
        // A failed checkout leaves an empty directory, and -delete would then remove every key.
        guard !listing.files.isEmpty else {
            throw failure([], "it has no files, or only names that begin with a dot", status: ClusterStatus.rejected)
        }
        return listing
    }

    /// The value that a file stands for.
    func value(of name: [UInt8]) throws(CommandFailure) -> Data {
        // It may have become a pipe since it was listed.
        let file = openat(descriptor, Self.cString(name), O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard file >= 0 else { throw failure(name, errorText(errno)) }
        defer { close(file) }
        var status = stat()
        guard fstat(file, &status) == 0 else { throw failure(name, errorText(errno)) }
        try requireValue(name, status)
        var value = Data()
        var piece = [UInt8](repeating: 0, count: max(status.st_size, 512))
        while case let count = read(file, &piece, piece.count), count != 0 {
            guard count > 0 else { throw failure(name, errorText(errno)) }
            value.append(piece, count: count)
            try requireSize(name, value.count)
        }
        if trims, value.last == UInt8(ascii: "\n"), value.vikBytes.printableText != nil {
            value.removeLast()
            if value.last == UInt8(ascii: "\r") { value.removeLast() }
        }
        return value
    }

    func isUTF8(_ name: [UInt8]) throws(CommandFailure) -> Bool {
        guard String(validating: name, as: UTF8.self) != nil else { return false }
        return try value(of: name).vikBytes.string != nil
    }

    /// - Parameter folder: empty, or a relative path that ends with a slash.
    private func entries(of folder: [UInt8]) throws(CommandFailure) -> [[UInt8]] {
        let opened = openat(descriptor, Self.cString(folder.isEmpty ? Array(".".utf8) : folder), O_RDONLY | O_DIRECTORY)
        guard opened >= 0, let stream = fdopendir(opened) else { throw failure(folder, errorText(errno)) }
        defer { closedir(stream) }
        var names: [[UInt8]] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            // The record may be shorter than its type, so the name must not be copied as a whole field.
            let name = UnsafeMutableRawPointer(entry.pointer(to: \.d_name)!)
            names.append(Array(bytesOf: name.assumingMemoryBound(to: CChar.self)))
        }
        guard errno == 0 else { throw failure(folder, errorText(errno)) }
        return names
    }

    /// The status of an entry or, if it is a link that may be followed, of its target.
    private func status(of name: [UInt8]) throws(CommandFailure) -> stat {
        var status = stat()
        guard fstatat(descriptor, Self.cString(name), &status, AT_SYMLINK_NOFOLLOW) == 0 else {
            throw failure(name, errorText(errno))
        }
        guard status.st_mode & S_IFMT == S_IFLNK else { return status }
        // Otherwise a commit could publish any file of the machine that runs the sync.
        guard let target = resolved(name), let root = resolved([]), target.starts(with: root),
            stat(Self.cString(target.joined()), &status) == 0, status.st_mode & S_IFMT == S_IFREG
        else { throw failure(name, "a link must lead to a regular file inside the directory") }
        // Pipelines keep their credentials there. Other hidden names are allowed, such as Kubernetes's ..data.
        guard !target.dropFirst(root.count).contains(Array("/.git".utf8)) else {
            throw failure(name, "a link must not lead into .git")
        }
        return status
    }

    /// The parts of the absolute path without links, each with its leading slash; nil if there is no such file.
    private func resolved(_ name: [UInt8]) -> [[UInt8]]? {
        guard let real = realpath(Self.cString(Array(path.utf8) + name), nil) else { return nil }
        defer { free(real) }
        return [UInt8](bytesOf: real).split(separator: SyncPlanner.separator).map { [SyncPlanner.separator] + $0 }
    }

    private func requireValue(_ name: [UInt8], _ status: stat) throws(CommandFailure) {
        guard status.st_mode & S_IFMT == S_IFREG else { throw failure(name, "not a regular file") }
        guard faccessat(descriptor, Self.cString(name), R_OK, AT_EACCESS) == 0 else {
            throw failure(name, errorText(errno))
        }
        try requireSize(name, status.st_size)
    }

    private func requireSize(_ name: [UInt8], _ bytes: Int) throws(CommandFailure) {
        guard bytes > WireLimits.maxValueBytes else { return }
        throw failure(name, "it exceeds 1 MiB, the maximum size of a value", status: ClusterStatus.rejected)
    }

    private func failure(_ name: [UInt8], _ cause: String, status: Int32 = EX_IOERR) -> CommandFailure {
        CommandFailure("\(path)\(String(decoding: name, as: UTF8.self)): \(cause)", status: status)
    }

    private static func cString(_ bytes: some Sequence<UInt8>) -> [CChar] {
        bytes.map { CChar(truncatingIfNeeded: $0) } + [0]
    }
}
