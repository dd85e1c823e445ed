import Testing
import VikClientCommands

/// How `vikdb txn` splits a line of its script.
@Suite struct ScriptWordsTests {
    @Test func spacesAndTabsSeparateWords() throws {
        #expect(try ScriptWords.split(" put\tkey  value ") == ["put", "key", "value"])
    }

    @Test func quotedWordLosesItsQuotesAndEscapes() throws {
        #expect(try ScriptWords.split(#""a b\n\"\\\u{e9}" """#) == ["a b\n\"\\é", ""])
    }

    @Test func singleQuotesWithinAWordOrInDoubleQuotesAreText() throws {
        #expect(try ScriptWords.split(#"it's "'me'""#) == ["it's", "'me'"])
    }

    @Test func compactJSONIsOneWordAsTyped() throws {
        let json = #"{"name":"a \" b"}"#
        #expect(try ScriptWords.split("put key \(json)"[...]) == ["put", "key", json])
    }

    @Test(arguments: [
        (#""open"#, "a quote is not closed"), (#"half"open"#, "a quote is not closed"),
        (#""a"b"#, "text follows a closing quote"), (#""\x""#, "after a backslash"),
        (#""\u{d800}""#, "after a backslash"), ("if value owner != 'me'", "single quotes"), ("'a b'", "single quotes"),
    ])
    func malformedQuotingIsRejectedWithItsCause(line: String, cause: String) throws {
        let failure = try #require(throws: TransactionScript.Failure.self) { try ScriptWords.split(line[...]) }
        #expect(failure.sentence.contains(cause))
    }
}
