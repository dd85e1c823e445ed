import NIOCore

/// The number of acknowledged puts in the first seconds of a run, sampled often enough to chart a run that short.
struct Timeline: Sendable {
    struct Sample: Sendable {
        var seconds: Double
        var acknowledged: Int
    }

    static let interval: TimeAmount = .milliseconds(50)
    static let lengthInSeconds: Double = 5

    private var samples: [Sample] = [Sample(seconds: 0, acknowledged: 0)]

    var isFull: Bool { samples[samples.count - 1].seconds >= Self.lengthInSeconds }

    mutating func add(_ sample: Sample) {
        if !isFull { samples.append(sample) }
    }

    /// Acknowledged puts per second, at the midpoint of each interval.
    var rates: [(seconds: Double, value: Double)] {
        zip(samples, samples.dropFirst()).compactMap { start, end in
            let duration = end.seconds - start.seconds
            // The last interval is partial, and may be too short to be meaningful.
            guard duration > Self.interval.inSeconds / 2 else { return nil }
            return ((start.seconds + end.seconds) / 2, Double(end.acknowledged - start.acknowledged) / duration)
        }
    }
}
