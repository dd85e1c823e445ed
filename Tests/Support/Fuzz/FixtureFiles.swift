import Foundation
import NIOCore
import VikPlatform
import VikTestSupport

extension Fixtures {
    /// The contents of every file below a folder of the fixtures, by relative path, in order.
    static func files(in name: String) throws -> [(path: String, bytes: [UInt8])] {
        let root: URL = folder(name)
        return try FileManager.default.subpathsOfDirectory(atPath: root.path).sorted().compactMap { path in
            let file: URL = root.appending(path: path)
            guard try file.resourceValues(forKeys: [.isDirectoryKey]).isDirectory == false else { return nil }
            return (path, Array(try Data(contentsOf: file)))
        }
    }
}

extension MemoryFileSystem {
    /// Creates or replaces a file, and creates any missing directories above it.
    func store(_ bytes: ByteBuffer, at path: String) throws {
        var directory: String = ""
        for name in path.split(separator: "/").dropLast() {
            directory += "/" + name
            if try !exists(directory) { try createDirectory(directory) }
        }
        if try exists(path) { try remove(path) }
        try open(path, .create).write(bytes, at: 0)
    }
}
