import NIOCore
import VikStorageTestSupport
import VikTestSupport
import VikWire

/// One step of a ``ModelPlan``, independent of the options that it runs under.
enum ModelOperation: CustomStringConvertible {
    /// Applies the log up to this index.
    case write(upTo: LogIndex)
    case get([UInt8])
    case range(start: [UInt8], end: [UInt8], limit: Int, maxBytes: Int, isReversed: Bool)
    /// Begins at the first key that is not less than `start`. True is a step backwards, false one forwards.
    case walk(start: [UInt8], steps: [Bool])
    case stateHash
    case openView(slot: Int)
    case readView(slot: Int, key: [UInt8], isReversed: Bool)
    case releaseView(slot: Int)
    case flush
    case work(jobs: Int)
    /// A flush and all merges that are due.
    case mergeAll
    /// Some of the jobs of a sweep through all levels.
    case sweep(isRequested: Bool, jobs: Int)
    /// A flush and merges with `room` bytes left on the disk, then with plenty.
    case fullDisk(room: Int)
    /// Sends a snapshot to a new engine, which replaces this one. The disk of the new one crashes after `crashAfter`
    /// calls.
    case snapshot(chunkBytes: Int, crashAfter: Int?, keep: MemoryFileSystem.Keep)
    case reopen
    /// The disk crashes after this many calls: during a flush and merges that begin at once, or during a later
    /// operation.
    case crash(after: Int, keep: MemoryFileSystem.Keep)

    var description: String {
        switch self {
        case .get(let key): "get \(brief(key))"
        case .range(let start, let end, let limit, let maxBytes, let isReversed):
            "range\(isReversed ? " from its end" : "") \(brief(start)) to \(brief(end)), \(limit), \(maxBytes)"
        case .walk(let start, let steps): "walk from \(brief(start))" + steps.map { $0 ? " back" : " on" }.joined()
        case .readView(let slot, let key, let isReversed):
            "read view \(slot)\(isReversed ? " from its end" : ""), get \(brief(key))"
        case .write(let index): "write up to \(index)"
        case .openView(let slot): "open view \(slot)"
        case .releaseView(let slot): "release view \(slot)"
        case .stateHash: "hash"
        case .flush: "flush"
        case .work(let jobs): "\(jobs) jobs"
        case .mergeAll: "merge all"
        case .sweep(let isRequested, let jobs): "\(jobs) jobs of a sweep\(isRequested ? " on request" : "")"
        case .fullDisk(let room): "room for \(room) bytes"
        case .snapshot(let chunkBytes, let crashAfter, let keep):
            "snapshot in chunks of \(chunkBytes)" + (crashAfter.map { ", crash after \($0), keep \(keep)" } ?? "")
        case .reopen: "reopen"
        case .crash(let calls, let keep): "crash after \(calls), keep \(keep)"
        }
    }
}

/// The beginning of a key or value, which may be long. Values repeat one byte.
private func brief(_ bytes: [UInt8]) -> String {
    bytes.count <= 6 ? "\(bytes)" : "\(bytes.prefix(6))...(\(bytes.count))"
}

/// The result of an operation that reads.
enum ModelAnswer: Equatable, CustomStringConvertible {
    case value(StoredValue?)
    case page(RangePage)
    /// The entry at each position; nil past either end.
    case walk([RangePage.Item?])
    case view(items: [RangePage.Item], value: StoredValue?)
    case hash(UInt64)

    var description: String {
        switch self {
        case .value(let value): Self.text(value)
        case .page(let page): "\(page.items.map(Self.text)) next \(page.next.map(brief) ?? "none")"
        case .walk(let items): "\(items.map { $0.map(Self.text) ?? "none" })"
        case .view(let items, let value): "\(items.map(Self.text)) and \(Self.text(value))"
        case .hash(let hash): "hash \(hash)"
        }
    }

    private static func text(_ item: RangePage.Item) -> String { "\(brief(item.key)): \(brief(item.value))" }

    private static func text(_ value: StoredValue?) -> String {
        value.map { "\(brief($0.bytes)) of \($0.version)" } ?? "none"
    }
}

/// A list of operations made from one seed, with the answers of a sorted dictionary.
struct ModelPlan {
    static let viewSlots = 3

    private(set) var operations: [ModelOperation] = []
    /// One for each operation; nil if it has no answer, or none that the dictionary knows.
    private(set) var answers: [ModelAnswer?] = []
    private(set) var log = TestLog()
    /// The values after each entry, by its index.
    private(set) var states: [[[UInt8]: StoredValue]] = [[:]]
    /// Whether all merges are finished before everything is deleted at the end.
    let isClearedAfterMerges: Bool
    /// Some values are so much larger than the mean that what a tombstone hides cannot be estimated.
    let hasLargeValues: Bool
    private var random: SplitMix64
    private let maxKeyBytes: Int
    /// A suffix for some keys. A long suffix produces long manifest edits.
    private let ending: [UInt8]
    private var views = [Model?](repeating: nil, count: ModelPlan.viewSlots)
    var longestKeyBytes: Int { maxKeyBytes + ending.count }

    init(seed: UInt64, operations count: Int) throws {
        random = SplitMix64(seed: seed)
        isClearedAfterMerges = seed % 2 == 0
        hasLargeValues = seed % 3 == 0
        maxKeyBytes = Int.random(in: 2...4, using: &random)
        ending = [UInt8](repeating: 112, count: seed % 4 == 0 ? 4_000 : 20)
        for _ in 0..<count { try add(try nextOperation()) }
        try add(.stateHash)
    }

    /// The dictionary after the first entries of the log.
    func model(at index: LogIndex) throws -> Model {
        var model = Model()
        for entry in log.entries.prefix(Int(index)) { try model.apply(entry) }
        return model
    }

    // MARK: Operations

    private mutating func nextOperation() throws -> ModelOperation {
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<30:
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                try appendEntry()
                states.append(log.model.values)
            }
            return .write(upTo: LogIndex(log.entries.count))
        case 30..<38: return .get(randomKey())
        case 38..<50:
            return .range(
                start: Bool.random(using: &random) ? [] : randomKey(),
                end: Bool.random(using: &random) ? [] : randomKey(), limit: Int.random(in: 1...20, using: &random),
                maxBytes: Int.random(in: 0...3_000, using: &random), isReversed: Bool.random(using: &random))
        case 50..<57:
            return .walk(
                start: randomKey(),
                steps: (0..<Int.random(in: 1...15, using: &random)).map { _ in Bool.random(using: &random) })
        case 57: return .stateHash
        case 58..<62: return .openView(slot: randomSlot())
        case 62..<68:
            return .readView(slot: randomSlot(), key: randomKey(), isReversed: Bool.random(using: &random))
        case 68..<71: return .releaseView(slot: randomSlot())
        case 71..<79: return .flush
        case 79..<90: return .work(jobs: Int.random(in: 1...6, using: &random))
        case 90: return .mergeAll
        case 91:
            return .sweep(isRequested: Bool.random(using: &random), jobs: Int.random(in: 1...60, using: &random))
        case 92: return .fullDisk(room: Int.random(in: 0...4_000, using: &random))
        case 93:
            guard !log.entries.isEmpty else { return .flush }
            return .snapshot(
                chunkBytes: [1, 500, 50_000].randomElement(using: &random)!,
                crashAfter: Bool.random(using: &random) ? Int.random(in: 0...60, using: &random) : nil,
                keep: MemoryFileSystem.Keep.allCases.randomElement(using: &random)!)
        case 94..<96: return .reopen
        default:
            return .crash(
                after: Int.random(in: 0...80, using: &random),
                keep: MemoryFileSystem.Keep.allCases.randomElement(using: &random)!)
        }
    }

    private mutating func randomSlot() -> Int {
        Int.random(in: 0..<Self.viewSlots, using: &random)
    }

    private mutating func randomKey() -> [UInt8] {
        Self.randomKey(maxKeyBytes, ending, &random)
    }

    private static func randomKey(_ maxKeyBytes: Int, _ ending: [UInt8], _ random: inout SplitMix64) -> [UInt8] {
        let length = Int.random(in: 1...maxKeyBytes, using: &random)
        let key = (0..<length).map { _ in [0, 1, 97, 255].randomElement(using: &random)! as UInt8 }
        return Int.random(in: 0..<4, using: &random) == 0 ? key + ending : key
    }

    private mutating func appendEntry() throws {
        switch Int.random(in: 0..<37, using: &random) {
        case 35..<37: try log.append(TokenCommand.random(&random).encoded(), kind: .token)
        case 34: try log.append(CleanupEntry.everything.encoded(), kind: .cleanup)
        case 30..<32:
            let entry = ClockEntry.random(on: log.model.cluster, in: log.term, &random)
            try log.append(entry.encoded(), kind: .clock)
        case 32..<34:
            let command = LeaseCommand.random(on: log.model.cluster, &random)
            try log.append(Principal.markingAtRandom(command.encoded(), &random), kind: .lease)
        case 0: try log.append(ByteBuffer(), kind: .noOp)
        case 1:
            // Applying a transaction reads the cluster's level from the configuration.
            let member = Member(id: MemberID(rawValue: 1), store: .zero, address: "a:1", nodeName: "\(random.next())")
            let configuration = Configuration(clusterID: ClusterID(using: &random), members: [member], level: .newest)
            try log.append(configuration.encoded(), kind: .configuration)
        case 2..<10:
            let maxKeyBytes = maxKeyBytes
            let ending = ending
            let transaction = Transaction.random(
                on: log.model.cluster, key: { Self.randomKey(maxKeyBytes, ending, &$0) },
                value: {
                    [UInt8](repeating: .random(in: 0...255, using: &$0), count: .random(in: 0...600, using: &$0))
                },
                &random)
            try log.append(Principal.markingAtRandom(transaction.encoded(), &random), kind: .transaction)
        default:
            var command = ByteBuffer()
            let count = Int.random(in: 1...6, using: &random)
            Command.writeHeader(operationCount: count, into: &command)
            for _ in 0..<count {
                let key = randomKey()
                guard Int.random(in: 0..<3, using: &random) > 0 else {
                    Command.writeDelete(key: key, into: &command)
                    continue
                }
                let isLarge = hasLargeValues && Int.random(in: 0..<100, using: &random) == 0
                let length = isLarge ? 80_000 : Int.random(in: 0...600, using: &random)
                let byte = UInt8.random(in: 0...255, using: &random)
                Command.writePut(key: key, value: [UInt8](repeating: byte, count: length), into: &command)
            }
            try log.append(command)
        }
    }

    // MARK: Answers

    private mutating func add(_ operation: ModelOperation) throws {
        operations.append(operation)
        answers.append(answer(to: operation))
    }

    private mutating func answer(to operation: ModelOperation) -> ModelAnswer? {
        switch operation {
        case .get(let key): return .value(log.model.cluster.told(key))
        case .range(let start, let end, let limit, let maxBytes, let isReversed):
            let items = log.model.items(from: start, to: end)
            return .page(
                Self.page(isReversed ? items.reversed() : items, limit, maxBytes, isReversed: isReversed))
        case .walk(let start, let steps): return .walk(walk(from: start, steps))
        case .openView(let slot): views[slot] = log.model
        case .readView(let slot, let key, let isReversed):
            guard let model = views[slot] else { return nil }
            let items = model.items(from: [], to: [])
            return .view(items: isReversed ? items.reversed() : items, value: model.cluster.told(key))
        case .releaseView(let slot): views[slot] = nil
        case .write, .stateHash, .flush, .work, .mergeAll, .sweep, .fullDisk, .snapshot, .reopen, .crash: break
        }
        return nil
    }

    private static func page(_ items: [RangePage.Item], _ limit: Int, _ maxBytes: Int, isReversed: Bool) -> RangePage {
        var page = RangePage(items: [], next: nil)
        var bytes = 0
        for item in items {
            bytes += item.key.count + item.value.count
            if let last = page.items.last, page.items.count == limit || bytes > maxBytes {
                page.next = isReversed ? last.key : item.key
                break
            }
            page.items.append(item)
        }
        page.count = page.items.count
        return page
    }

    private func walk(from start: [UInt8], _ steps: [Bool]) -> [RangePage.Item?] {
        // A cursor does not report versions.
        let items = log.model.items(from: [], to: []).map { RangePage.Item(key: $0.key, value: $0.value, version: 0) }
        let user = items.firstIndex { !$0.key.lexicographicallyPrecedes(start) }
        var position = user ?? items.endIndex
        var found: [RangePage.Item?] = [items.indices.contains(position) ? items[position] : nil]
        for isBack in steps where items.indices.contains(position) {
            position += isBack ? -1 : 1
            found.append(items.indices.contains(position) ? items[position] : nil)
        }
        return found
    }
}
