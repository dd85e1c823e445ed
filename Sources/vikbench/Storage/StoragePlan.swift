import VikDB

/// The workloads, with the names and meanings that they have in db_bench.
enum StorageWorkload: String, CaseIterable, Sendable, Encodable {
    /// Puts into an empty store: in key order, at random, and at random with each put durable.
    case fillseq, fillrandom, fillsync
    /// Puts, or deletes, of random keys in the existing store.
    case overwrite, deleterandom
    /// Gets of random keys, of missing keys, and of random keys while another thread overwrites.
    case readrandom, readmissing, readwhilewriting
    /// Full scans in ascending and descending order, and short scans from a random key.
    case readseq, readreverse, seekrandom

    /// Whether the workload starts with an empty store.
    var isFresh: Bool { self == .fillseq || self == .fillrandom || self == .fillsync }

    /// Whether the measured threads write.
    var isWrite: Bool { isFresh || self == .overwrite || self == .deleterandom }

    /// Whether each operation looks for one key, which may be missing.
    var isSearch: Bool {
        switch self {
        case .readrandom, .readmissing, .readwhilewriting, .seekrandom: true
        case .fillseq, .fillrandom, .fillsync, .overwrite, .deleterandom, .readseq, .readreverse: false
        }
    }
}

/// The settings of one storage benchmark, already validated.
struct StoragePlan: Sendable {
    static let maximumKeys = 1_000_000_000
    static let maximumThreads = 256
    /// A key contains its number in this many bytes.
    static let minimumKeyBytes = 8
    /// fillsync divides the number of keys by this, as in db_bench.
    private static let fillsyncShare = 1_000

    var workloads: [StorageWorkload]
    var keys: Int
    var keyBytes: Int
    var valueBytes: Int
    var threads: Int
    /// Operations per thread.
    var reads: Int
    var writes: Int
    /// Keys that seekrandom reads after each seek.
    var seekNexts: Int
    var engine: EngineOptions
    var hasLatencies: Bool
    var seed: UInt64

    /// The number of keys that the workload chooses from.
    func keys(of workload: StorageWorkload) -> Int {
        workload == .fillsync ? max(1, keys / Self.fillsyncShare) : keys
    }

    func operations(of workload: StorageWorkload) -> Int { workload.isWrite ? writes : reads }

    /// readmissing looks for keys that are one byte longer than all existing ones.
    func keyBytes(of workload: StorageWorkload) -> Int { workload == .readmissing ? keyBytes + 1 : keyBytes }
}
