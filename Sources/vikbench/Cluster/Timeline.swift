import NIOCore

/// The number of acknowledged puts, sampled at regular intervals. When there are too many samples, every other one is
/// dropped and the interval doubles, so runs of any length have a similar resolution.
struct Timeline: Sendable {
    struct Sample: Sendable {
        var seconds: Double
        var acknowledged: Int
    }

    private static let maximumSamples = 100

    private(set) var samples = [Sample(seconds: 0, acknowledged: 0)]
    private(set) var interval: TimeAmount = .milliseconds(50)

    mutating func add(_ sample: Sample) {
        samples.append(sample)
        guard samples.count > Self.maximumSamples else { return }
        samples = samples.enumerated().filter { $0.offset % 2 == 0 }.map(\.element)
        interval = interval * 2
    }

    /// Acknowledged puts per second, at the midpoint of each interval.
    var rates: [(seconds: Double, perSecond: Double)] {
        zip(samples, samples.dropFirst()).compactMap { start, end in
            let duration = end.seconds - start.seconds
            // The last interval is partial, and may be too short to be meaningful.
            guard duration > interval.inSeconds / 2 else { return nil }
            return ((start.seconds + end.seconds) / 2, Double(end.acknowledged - start.acknowledged) / duration)
        }
    }
}
