import Testing
import VikWire

/// Feeds a parser randomly mutated samples: truncated, spliced, or with altered bits, bytes and integers.
///
/// Each input has its own seed, which is printed on a failure or crash. `VIK_SEED=n` reproduces just that input;
/// `VIK_FUZZ_RUNS=n` generates n new inputs per parser.
package enum Fuzzer {
    /// Runs `parse` on inputs made from `samples`, until one fails.
    ///
    /// - Parameters:
    ///   - runs: the number of inputs. Some must be accepted and some rejected, or the samples prove nothing.
    ///   - rejection: the error that `parse` throws to reject an input. Any other error fails the test.
    ///   - parse: receives an input and its random generator. Use `#require` to check accepted inputs.
    package static func run<Rejection: Error>(
        _ samples: [[UInt8]], runs: Int = 20_000, rejection: Rejection.Type, _ test: String = #function,
        at location: SourceLocation = #_sourceLocation,
        _ parse: (_ input: [UInt8], _ random: inout SplitMix64) throws -> Void
    ) {
        defer { CrashNote.running(nil) }
        let seeds = Seeds.range(runs, test)
        var accepted = 0
        var rejected = 0
        for seed in seeds {
            CrashNote.running(seed)
            var random = SplitMix64(seed: seed)
            let input = input(from: samples, using: &random)
            do {
                try parse(input, &random)
                accepted += 1
            } catch is Rejection {
                rejected += 1
            } catch {
                Issue.record("VIK_SEED=\(seed) makes \(input): \(error)", sourceLocation: location)
                return
            }
        }
        if seeds.count > 1, accepted == 0 || rejected == 0 {
            Issue.record("\(accepted) inputs were accepted, \(rejected) refused", sourceLocation: location)
        }
    }

    /// Mutates a random sample; occasionally returns it unchanged.
    private static func input(from samples: [[UInt8]], using random: inout SplitMix64) -> [UInt8] {
        var bytes = samples.randomElement(using: &random)!
        for _ in 0..<Int.random(in: 0...4, using: &random) { change(&bytes, samples, using: &random) }
        return bytes
    }

    private static func change(_ bytes: inout [UInt8], _ samples: [[UInt8]], using random: inout SplitMix64) {
        let start = Int.random(in: 0...bytes.count, using: &random)
        let end = Int.random(in: start...bytes.count, using: &random)
        let other = samples.randomElement(using: &random)!
        let place = Int.random(in: 0...other.count, using: &random)
        switch Int.random(in: 0..<10, using: &random) {
        case 0: bytes.removeSubrange(start...)
        case 1: bytes.removeSubrange(start..<end)
        case 2: bytes.insert(contentsOf: bytes[start..<end], at: start)
        case 3: bytes.replaceSubrange(start..., with: other[place...])
        // Insert a token from elsewhere in the samples.
        case 4: bytes.insert(contentsOf: other[place...].prefix(4), at: start)
        case 5 where start < bytes.count: bytes[start] ^= 1 << UInt8.random(in: 0...7, using: &random)
        case 6 where start < bytes.count: bytes[start] = .random(in: 0...255, using: &random)
        default: changeInteger(at: start, of: &bytes, using: &random)
        }
    }

    /// Sets a big-endian integer to an extreme, or changes it by one, to imitate a wrong length.
    private static func changeInteger(at start: Int, of bytes: inout [UInt8], using random: inout SplitMix64) {
        let widths = [1, 2, 4, 8].prefix { start + $0 <= bytes.count }
        guard let width = widths.randomElement(using: &random) else { return }
        let place = start..<start + width
        var value = bytes[place].reduce(0) { $0 << 8 | UInt64($1) }
        switch Int.random(in: 0..<4, using: &random) {
        case 0: value &+= 1
        case 1: value &-= 1
        default: value = ForgedMessages.extremes.randomElement(using: &random)!
        }
        for offset in place.reversed() {
            bytes[offset] = UInt8(truncatingIfNeeded: value)
            value >>= 8
        }
    }
}
