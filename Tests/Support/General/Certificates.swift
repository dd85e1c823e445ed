import Foundation

/// The files in `Tests/Fixtures/Certificates`; `make.sh` in that folder describes them.
package enum Certificates {
    private static let root = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../../Fixtures/Certificates").standardized

    /// Nodes refuse files that another user owns or may write, as those of a checkout often are.
    private static let privateCopies: TemporaryDirectory = {
        let directory = TemporaryDirectory()
        atexit { TemporaryDirectory.removeTree(Certificates.privateCopies.path) }
        for name in try! FileManager.default.contentsOfDirectory(atPath: root.path) {
            let copy = directory.path + "/" + name
            try! Data(bytes(name)).write(to: URL(filePath: copy))
            chmod(copy, 0o600)
        }
        return directory
    }()

    package static func path(_ name: String) -> String { privateCopies.path + "/" + name }

    package static func bytes(_ name: String) throws -> [UInt8] {
        [UInt8](try Data(contentsOf: root.appending(path: name)))
    }

    /// Concatenates files.
    package static func joined(_ files: [String]) throws -> [UInt8] { try files.flatMap { try bytes($0) } }
}
