import NIOCore
import VikWire

/// A rule that a parser must obey for every input, with valid inputs from which a fuzzer can start.
package struct FuzzProperty: Sendable {
    /// The parser has rejected the input with an ordinary error, which breaks no rule.
    package struct Rejection: Error {}

    /// For a broken rule whose explanation `#require` could not show outside a test.
    struct Violation: Error {
        let reason: String
    }

    package let name: String
    package let samples: [[UInt8]]
    /// The number of mutated samples that `make test` tries.
    package let runs: Int
    /// Returns if the parser accepts the input. Throws ``Rejection`` if it does not, and any other error if the rule is
    /// broken.
    package let check: @Sendable (_ input: [UInt8]) throws -> Void

    /// - Parameter rejection: the error with which `check` rejects an input.
    init(
        _ name: String, samples: [[UInt8]], runs: Int = 20_000, rejection: any Error.Type,
        check: @escaping @Sendable (_ input: [UInt8]) throws -> Void
    ) {
        self.name = name
        self.samples = samples
        self.runs = runs
        self.check = { input in
            do {
                try check(input)
            } catch {
                throw type(of: error) == rejection ? Rejection() : error
            }
        }
    }
}

extension SplitMix64 {
    /// For a property's random choices. They depend on the input alone, so that a saved input fails again.
    init(input: [UInt8]) {
        self.init(seed: UInt64(Checksum.crc32(ByteBuffer(bytes: input))))
    }
}

extension [UInt8] {
    init(readableBytesOf buffer: ByteBuffer) { self.init(buffer.readableBytesView) }
}
