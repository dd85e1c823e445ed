import Testing
import VikPlatform

/// Untrusted names in log lines.
@Suite struct LogTextTests {
    @Test func deceptiveCharactersAreReplaced() {
        let ranges: [ClosedRange<UInt32>] = [
            0...0x1F, 0x7F...0x9F, 0x061C...0x061C, 0x200E...0x200F, 0x2028...0x202E, 0x2066...0x2069,
        ]
        for range in ranges {
            for value in range {
                let text = "a\(Unicode.Scalar(value)!)b"
                #expect(LogText.escaped(text) == "a?b" && LogText.quoted(text) == "a?b", "\(value)")
            }
            for value in [range.lowerBound &- 1, range.upperBound + 1] {
                guard let scalar = Unicode.Scalar(value) else { continue }
                #expect(LogText.escaped("a\(scalar)b") == "a\(scalar)b", "\(value)")
            }
        }
        #expect(LogText.escaped("größer \u{1F600}") == "größer \u{1F600}")
    }

    @Test func valuesCanBeToldApart() {
        #expect(LogText.quoted("node1") == "node1")
        #expect(LogText.quoted("") == #""""#)
        #expect(LogText.quoted("a b=\"c\"") == #""a b=\"c\"""#)
        #expect(LogText.quoted("a\nb c") == #""a?b c""#)
    }
}
