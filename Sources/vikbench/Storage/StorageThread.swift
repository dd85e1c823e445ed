import Histogram
import NIOCore
import Synchronization
import VikDB
import VikWire

/// One thread of a workload, which runs and counts its operations. Confined to that thread.
struct StorageThread {
    private static let progressInterval: TimeAmount = .milliseconds(200)
    /// Operations between two checks of whether the progress line is due.
    private static let progressStride = 1_024

    private let store: LocalStore
    private let plan: StoragePlan
    private let workload: StorageWorkload
    private let isFirst: Bool
    private let keys: Int
    private let operations: Int
    private var random: SplitMix64
    private var key: [UInt8]
    private var values: CompressibleValues
    private(set) var counts: StorageCounts
    private var lastEnd: MonotonicInstant
    private var lastProgress: MonotonicInstant

    init(_ store: LocalStore, _ plan: StoragePlan, _ workload: StorageWorkload, seed: UInt64, isFirst: Bool) {
        self.store = store
        self.plan = plan
        self.workload = workload
        self.isFirst = isFirst
        keys = plan.keys(of: workload)
        operations = plan.operations(of: workload)
        random = SplitMix64(seed: seed)
        key = NumberedKey.blank(bytes: plan.keyBytes(of: workload))
        values = CompressibleValues(valueBytes: plan.valueBytes, using: &random)
        counts = StorageCounts(hasLatencies: plan.hasLatencies)
        lastEnd = counts.start
        lastProgress = counts.start
    }

    mutating func run() throws(StorageError) {
        switch workload {
        case .fillseq: for number in 0..<operations { try put(number) }
        case .fillrandom, .fillsync, .overwrite: for _ in 0..<operations { try put(randomNumber()) }
        case .deleterandom: for _ in 0..<operations { try delete(randomNumber()) }
        case .readrandom, .readmissing, .readwhilewriting: for _ in 0..<operations { try get(randomNumber()) }
        case .readseq: try readAll()
        case .readreverse: try readAllBackward()
        case .seekrandom: for _ in 0..<operations { try seek(randomNumber()) }
        }
        counts.end = MonotonicClock.now
    }

    /// Overwrites random keys until `isEnough` is set, while the threads of readwhilewriting read.
    mutating func overwrite(until isEnough: borrowing Atomic<Bool>) throws(StorageError) {
        while !isEnough.load(ordering: .relaxed) { try put(randomNumber()) }
    }

    private mutating func randomNumber() -> Int {
        Int.random(in: 0..<keys, using: &random)
    }

    private mutating func put(_ number: Int) throws(StorageError) {
        NumberedKey.write(number, into: &key)
        let value = values.next()
        let command = Command.put(key: key.span.bytes, value: value.span.bytes)
        try store.write(command, isSynced: workload == .fillsync)
        counts.bytes += key.count + plan.valueBytes
        finishOperation()
    }

    private mutating func delete(_ number: Int) throws(StorageError) {
        NumberedKey.write(number, into: &key)
        try store.write(Command.delete(key: key), isSynced: false)
        counts.deletedKeyBytes += key.count
        finishOperation()
    }

    private mutating func get(_ number: Int) throws(StorageError) {
        NumberedKey.write(number, into: &key)
        if case .value(let value?) = try store.view().execute(.get(key: key)) {
            counts.found += 1
            counts.bytes += key.count + value.bytes.count
        }
        finishOperation()
    }

    private mutating func readAll() throws(StorageError) {
        var cursor = store.view().cursor()
        try cursor.seek(.user, UnsafeRawBufferPointer(start: nil, count: 0))
        while cursor.isValid, counts.operations < operations {
            counts.bytes += cursor.userKey.count + cursor.value.count
            try cursor.next()
            finishOperation()
        }
    }

    private mutating func readAllBackward() throws(StorageError) {
        var cursor = store.view().cursor()
        try cursor.seekToLast()
        while cursor.isValid, counts.operations < operations {
            counts.bytes += cursor.userKey.count + cursor.value.count
            try cursor.previous()
            finishOperation()
        }
    }

    private mutating func seek(_ number: Int) throws(StorageError) {
        NumberedKey.write(number, into: &key)
        var cursor = store.view().cursor()
        let isFound = try key.span.withUnsafeBytes { key throws(StorageError) in
            try cursor.seek(.user, key)
            return cursor.isValid && cursor.userKey.elementsEqual(key)
        }
        if isFound { counts.found += 1 }
        var left = plan.seekNexts
        while left > 0, cursor.isValid {
            counts.bytes += cursor.userKey.count + cursor.value.count
            try cursor.next()
            left -= 1
        }
        finishOperation()
    }

    private mutating func finishOperation() {
        counts.operations += 1
        if plan.hasLatencies {
            let now = MonotonicClock.now
            counts.latency.record(UInt64((now - lastEnd).nanoseconds))
            lastEnd = now
        }
        if isFirst, counts.operations % Self.progressStride == 0 { showProgress() }
    }

    private mutating func showProgress() {
        let now = MonotonicClock.now
        guard now - lastProgress > Self.progressInterval else { return }
        lastProgress = now
        let done = grouped(counts.operations * plan.threads)
        ProgressLine(label: workload.rawValue).show("\(done) of \(grouped(operations * plan.threads))")
    }
}

/// Keys in db_bench's format: the number in eight bytes, big-endian, padded with the digit 0.
enum NumberedKey {
    static func blank(bytes: Int) -> [UInt8] {
        [UInt8](repeating: UInt8(ascii: "0"), count: bytes)
    }

    static func write(_ number: Int, into key: inout [UInt8]) {
        key.withUnsafeMutableBytes { $0.storeBytes(of: UInt64(number).bigEndian, as: UInt64.self) }
    }
}

/// Values in db_bench's format: slices of a 1 MiB text that compresses to about half its size.
struct CompressibleValues {
    private static let textBytes = 1 << 20
    /// Each unit is a run of random printable characters and its repetition.
    private static let unitBytes = 100
    private static let repeats = 2

    private let text: [UInt8]
    private let valueBytes: Int
    private var position = 0

    init(valueBytes: Int, using random: inout SplitMix64) {
        self.valueBytes = valueBytes
        var text: [UInt8] = []
        while text.count < max(Self.textBytes, valueBytes) {
            let half = (0..<Self.unitBytes / Self.repeats).map { _ in
                UInt8(ascii: " ") + UInt8.random(in: 0..<95, using: &random)
            }
            for _ in 0..<Self.repeats { text += half }
        }
        self.text = text
    }

    mutating func next() -> ArraySlice<UInt8> {
        if position + valueBytes > text.count { position = 0 }
        defer { position += valueBytes }
        return text[position..<position + valueBytes]
    }
}
