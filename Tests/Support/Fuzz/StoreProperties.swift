import NIOCore
import Testing
import VikNode
import VikPlatform
import VikStorage
import VikStoreTools
import VikTestSupport
import VikWire

/// One file of a store is replaced by the input. `vikdb dump` and `vikdb check` must survive it. If the check finds no
/// damage, a node must find none either.
enum StoreProperties {
    private static let fixture: String = "store-log1-tables15-manifest1-tokens/alone"
    private static let hardStateCopyBytes: Int = 64
    private static let hardStateBlockBytes: Int = 4_096

    static func log() throws -> [FuzzProperty] {
        let (store, files) = try loadFixture()
        let segments: [FuzzProperty] = files.filter { $0.path.hasSuffix(".log") }.map { path, bytes in
            property(replacing: path, in: store, sample: bytes) { input in
                // Zeros follow the last record.
                var repair = ChecksumRepair(input + repeatElement(0, count: max(0, bytes.count - input.count)))
                repair.segment()
                return repair.file
            }
        }
        let hardState = try #require(files.first { $0.path.hasSuffix("hard-state") })
        // The input leaves out the padding between the four copies.
        let copies: [UInt8] = stride(from: 0, to: hardState.bytes.count, by: hardStateBlockBytes)
            .flatMap { hardState.bytes[$0..<$0 + hardStateCopyBytes] }
        let hardStateProperty = property(replacing: hardState.path, in: store, sample: copies, file: hardStateFile)
        return segments + [hardStateProperty, try checkRecord()]
    }

    /// The file `last-check` is the same after it is written again.
    private static func checkRecord() throws -> FuzzProperty {
        let samples: [[UInt8]] = try Fixtures.files(in: "last-check-1").map(\.bytes)
        return FuzzProperty("last check", samples: samples, runs: 2_000, rejection: WireError.self) { input in
            var repair = ChecksumRepair(input)
            repair.header(size: max(4, input.count))
            guard let record = CheckRecord(decoding: repair.file) else { throw WireError.invalid("no check record") }
            try #require(CheckRecord(decoding: record.encoded()) == record)
        }
    }

    static func tables() throws -> [FuzzProperty] {
        let (store, files) = try loadFixture()
        return files.filter { $0.path.hasPrefix("tables/") && !$0.path.hasSuffix("store-id") }.map { path, bytes in
            let number: UInt64 = UInt64(path.filter(\.isNumber)) ?? 0
            return property(replacing: path, in: store, sample: bytes) { input in
                var repair = ChecksumRepair(input)
                if path.hasSuffix(".sst") {
                    repair.table(number: number)
                } else if path.hasSuffix("CURRENT") {
                    repair.header(size: bytes.count)
                } else {
                    repair.manifest(number: number)
                }
                return repair.file
            }
        }
    }

    static func loadFixture() throws -> (store: MemoryFileSystem, files: [(path: String, bytes: [UInt8])]) {
        let store = MemoryFileSystem()
        let files = try Fixtures.files(in: fixture)
        for (path, bytes) in files where path.contains("/") {
            try store.store(ByteBuffer(bytes: bytes), at: "/" + path)
        }
        return (store, files)
    }

    private static func hardStateFile(_ copies: [UInt8]) -> ByteBuffer {
        var file = ByteBuffer()
        for start in stride(from: 0, to: min(copies.count, 4 * hardStateCopyBytes), by: hardStateCopyBytes) {
            var repair = ChecksumRepair(Array(copies[start...].prefix(hardStateCopyBytes)))
            repair.header(size: hardStateCopyBytes)
            file.writeImmutableBuffer(repair.file)
            file.writeRepeatingByte(0, count: hardStateBlockBytes - repair.file.readableBytes)
        }
        return file
    }

    /// - Parameter file: turns an input into the file's contents.
    private static func property(
        replacing path: String, in original: MemoryFileSystem, sample: [UInt8],
        file: @escaping @Sendable ([UInt8]) -> ByteBuffer
    ) -> FuzzProperty {
        FuzzProperty(path, samples: [sample], runs: 200, rejection: StorageError.self) { input in
            let store: MemoryFileSystem = original.copy()
            try store.store(file(input), at: "/" + path)
            _ = try? FileDump.run("/" + path, fileSystem: store, limits: FileDump.Limits(items: nil, bytes: 20)) { _ in
            }
            let isIntact: Bool = try StoreExercise.passesCheck(store)
            do throws(StorageError) {
                try StoreExercise.run(store)
            } catch {
                if isIntact, !StoreExercise.isBeyondChecks(error) {
                    throw FuzzProperty.Violation(reason: "the check missed that \(error)")
                }
                throw error
            }
        }
    }
}
