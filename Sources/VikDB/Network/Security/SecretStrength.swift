/// Judges a secret that an operator has chosen. Tokens are stored under a fast hash, which protects only random
/// secrets. No test can prove randomness, so this one catches what people type, and almost never a generator's output.
package enum SecretStrength {
    package static let lengths = 32...128
    /// How many characters must not follow from the two before them.
    private static let minSurprises = 20
    private static let minDistinct = 8
    private static let runs = [
        "abcdefghijklmnopqrstuvwxyz", "01234567890", "qwertyuiop", "asdfghjkl", "zxcvbnm",
    ].flatMap { [Array($0.utf8), Array($0.utf8.reversed())] }
    private static let placeholders = ["password", "passw0rd", "secret", "changeme", "example", "replace", "deadbeef"]

    /// Why the secret could be guessed; nil if it seems random.
    package static func weakness(of secret: [UInt8]) -> String? {
        guard lengths.contains(secret.count) else {
            return "it must have \(lengths.lowerBound) to \(lengths.upperBound) characters"
        }
        guard secret.allSatisfy({ 0x21...0x7E ~= $0 }) else { return "it must be printable ASCII without spaces" }
        let text = String(decoding: secret, as: UTF8.self)
        let folded = text.lowercased()
        let hasBothCases = text != folded && text != text.uppercased()
        guard surprises(in: Array(folded.utf8)) >= minSurprises, Set(secret).count >= minDistinct else {
            return "it has repetitions or runs"
        }
        let isMixed = hasBothCases || text.contains(where: \.isNumber)
        let hasPlaceholder = placeholders.contains(where: folded.contains)
        guard isMixed, !hasPlaceholder else { return "it consists of words" }
        return nil
    }

    /// Counts the different sequences of three characters in `text`, except those from the alphabet, the digits or a
    /// row of the keyboard.
    private static func surprises(in text: [UInt8]) -> Int {
        let predictable = Set(runs.flatMap(triples))
        return Set(triples(of: text)).subtracting(predictable).count
    }

    private static func triples(of text: [UInt8]) -> [ArraySlice<UInt8>] {
        text.indices.dropLast(2).map { text[$0..<$0 + 3] }
    }
}
