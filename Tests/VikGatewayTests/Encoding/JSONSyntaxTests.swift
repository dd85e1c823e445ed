import Testing
import VikGateway

@Suite struct JSONSyntaxTests {
    private func isValid(_ text: String) -> Bool { isValid(Array(text.utf8)) }
    private func isValid(_ bytes: [UInt8]) -> Bool { JSONSyntax.isValid(bytes.span) }

    @Test(arguments: [
        "0", "-0.5e+10", "1E5", " null\r\n", #""""#, #""é\"\\\/\n\u00aF""#, "[]", "{ }", "[[], {}, [1, true]]",
        #"{"a": {"b": [false]}, "": "c"}"#,
    ])
    func documentsOfTheGrammarAreValid(text: String) { #expect(isValid(text)) }

    @Test(arguments: [
        "", " ", "01", "-", "1.", ".5", "1e", "+1", "- 1", "nul", "truee", "1 2", "[", "[1,]", "[,]", "[1 2]", "[1}",
        "[]]",
        "{1: 2}", #"{"a"}"#, #"{"a":}"#, #"{"a":1,}"#, #"{"a":1]"#, #""a"#, #""\x""#, #""\u12""#, #""\"#, "\"a\nb\"",
        "\u{FEFF}{}", "<html>", "{},",
    ])
    func anythingElseIsInvalid(text: String) { #expect(!isValid(text)) }

    @Test func textMustBeUTF8() { #expect(!isValid([0x22, 0xFF, 0x22])) }

    @Test func nestingHasNoLimit() {
        #expect(isValid(String(repeating: "[", count: 500_000) + String(repeating: "]", count: 500_000)))
    }
}
