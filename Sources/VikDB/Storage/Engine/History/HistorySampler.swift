import VikWire

/// Picks the versions of a new history table that become its samples. A version's chance grows with its size.
struct HistorySampler {
    /// With this many samples in the size limit, an estimate for three quarters of it is off by about 4 % at worst.
    private static let samplesPerLimit: UInt64 = 1_024

    private let maxBytes: UInt64
    /// One byte is picked in each stretch of this length, at random, so that no pattern of keys can bias the result.
    private let stretchBytes: UInt64
    private var random = SplitMix64(seed: 0)
    private var addedBytes: UInt64 = 0
    private var finishedStretches: UInt64 = 0
    private var pickedByte: UInt64
    private var samples: [HistorySample] = []

    /// - Parameter maxBytes: the size limit of history.
    init(maxBytes: UInt64) {
        self.maxBytes = maxBytes
        stretchBytes = max(1, maxBytes / Self.samplesPerLimit)
        pickedByte = random.next() % stretchBytes
    }

    /// Counts a version.
    ///
    /// - Returns: the bytes that it stands for if it is picked, and otherwise 0.
    @inline(__always)
    mutating func count(bytes: UInt64) -> UInt64 {
        addedBytes += bytes
        var represented: UInt64 = 0
        while pickedByte < addedBytes {
            represented += stretchBytes
            finishedStretches += 1
            pickedByte = finishedStretches * stretchBytes + random.next() % stretchBytes
        }
        return represented
    }

    /// Records the sample of a version that ``count(bytes:)`` has picked.
    ///
    /// - Returns: an index, if the states before it no longer fit in the size limit. Their samples are then removed,
    ///   which bounds the memory for a table of any size.
    mutating func add(_ sample: HistorySample) -> LogIndex? {
        samples.append(sample)
        // Finding the oldest state sorts the samples, so it waits until about half of them can be removed.
        guard samples.count >= 2 * Self.samplesPerLimit else { return nil }
        guard let oldest = samples.oldestState(fittingIn: maxBytes) else { return nil }
        samples.removeAll { $0.until <= oldest }
        return oldest
    }

    /// The samples of the finished table. They share the space of its index and filter, but count as uncompressed.
    func samples(ofFileBytes fileBytes: UInt64) -> [HistorySample] {
        let overhead = max(1, Double(fileBytes) / Double(addedBytes))
        return samples.map { HistorySample(until: $0.until, bytes: UInt64(Double($0.bytes) * overhead)) }
    }
}
