import Foundation

/// The files in `Tests/Certificates`; `make.sh` in that folder describes them.
package enum Certificates {
    private static let root = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../../Certificates").standardized

    package static func path(_ name: String) -> String { root.appending(path: name).path }

    package static func bytes(_ name: String) throws -> [UInt8] {
        [UInt8](try Data(contentsOf: root.appending(path: name)))
    }

    /// Concatenates files.
    package static func joined(_ files: [String]) throws -> [UInt8] { try files.flatMap { try bytes($0) } }
}
