import VikPlatform

/// The names of the engine's files. All numbers come from counters, never from keys or peers.
package enum EngineFile: Equatable {
    case current
    case currentTemporary
    case manifest(UInt64)
    case table(UInt64)

    private static let digits = 6
    /// The highest file number accepted at startup. No counter gets this far, and counting up from here cannot
    /// overflow.
    static let maxNumber: UInt64 = 1 << 62

    package var name: String {
        switch self {
        case .current: "CURRENT"
        case .currentTemporary: "CURRENT.tmp"
        case .manifest(let number): "MANIFEST-" + Self.padded(number)
        case .table(let number): Self.padded(number) + ".sst"
        }
    }

    var number: UInt64? {
        switch self {
        case .manifest(let number), .table(let number): number
        case .current, .currentTemporary: nil
        }
    }

    /// Returns nil if `name` is not an engine file.
    package init?(name: String) {
        let file: EngineFile
        if name == "CURRENT" {
            file = .current
        } else if name == "CURRENT.tmp" {
            file = .currentTemporary
        } else if name.hasPrefix("MANIFEST-"), let number = UInt64(name.dropFirst(9)) {
            file = .manifest(number)
        } else if name.hasSuffix(".sst"), let number = UInt64(name.dropLast(4)) {
            file = .table(number)
        } else {
            return nil
        }
        guard file.name == name else { return nil }
        self = file
    }

    func path(in directory: String) -> String { directory + "/" + name }

    private static func padded(_ number: UInt64) -> String {
        let text = String(number)
        return String(repeating: "0", count: max(0, digits - text.count)) + text
    }
}

/// The engine's files that were found in a directory.
package struct DirectoryListing {
    let path: String
    /// Sorted by name. Unrelated files are left out.
    package let files: [EngineFile]

    /// - Throws: ``StorageError`` if the directory cannot be listed.
    package init(_ path: String, _ fileSystem: any FileSystem) throws(StorageError) {
        self.path = path
        files = try fileSystem.list(path).compactMap(EngineFile.init(name:))
    }

    /// The file numbers of the tables.
    var tables: [UInt64] {
        files.compactMap { if case .table(let number) = $0 { number } else { nil } }
    }

    /// Greater than every number in use. ``checkNumbers()`` must have passed.
    var nextNumber: UInt64 { (files.compactMap(\.number).max() ?? 0) + 1 }

    /// - Throws: ``StorageError/incompatible(path:reason:)`` if a file number is out of range.
    func checkNumbers() throws(StorageError) {
        for file in files {
            guard let number = file.number, number > EngineFile.maxNumber else { continue }
            throw .incompatible(
                path: file.path(in: path), reason: "file numbers cannot exceed \(EngineFile.maxNumber)")
        }
    }

    /// Checks a directory without CURRENT. The manifest is written before the first table, so there can be no tables.
    ///
    /// - Throws: ``StorageError/corrupt(path:offset:reason:)`` if there are tables.
    func checkWithoutCurrent() throws(StorageError) {
        guard let table = tables.first else { return }
        throw .corrupt(
            path: EngineFile.current.path(in: path), offset: 0,
            reason: "it is missing, but there are tables such as \(EngineFile.table(table).name)")
    }

    /// Files that a crash left behind: all but CURRENT, the manifest in use and the live `tables`.
    func leftovers(tables: Set<UInt64>, manifest: UInt64) -> [EngineFile] {
        files.filter { file in
            switch file {
            case .current: false
            case .currentTemporary: true
            case .manifest(let number): number != manifest
            case .table(let number): !tables.contains(number)
            }
        }
    }
}
