import Glibc

/// A fresh directory under `TMPDIR` or /tmp, removed with its contents when the last reference is released.
package final class TemporaryDirectory: Sendable {
    package let path: String

    package init() {
        let parent = getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        var template = Array("\(parent)/vikdb-test-XXXXXX".utf8CString)
        precondition(mkdtemp(&template) != nil, "cannot make a directory under \(parent)")
        path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    deinit {
        Self.removeTree(path)
    }

    /// Symbolic links are removed, not followed.
    package static func removeTree(_ path: String) {
        if unlink(path) == 0 { return }
        if let stream = opendir(path) {
            while let item = readdir(stream) {
                let name = withUnsafeBytes(of: item.pointee.d_name) {
                    String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
                }
                if name != ".", name != ".." { removeTree(path + "/" + name) }
            }
            closedir(stream)
        }
        rmdir(path)
    }
}

/// Runs `body` with a fresh directory, which is removed afterwards.
package func withTemporaryDirectory(_ body: (_ path: String) throws -> Void) throws {
    let directory = TemporaryDirectory()
    defer { extendLifetime(directory) }
    try body(directory.path)
}
