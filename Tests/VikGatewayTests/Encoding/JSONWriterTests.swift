import NIOCore
import Testing
import VikGateway
import VikWire

@Suite struct JSONWriterTests {
    @Test func commasSeparateValuesAtEveryDepth() {
        let text = JSONWriter.text { json in
            json.object("empty") { _ in }
            json.field("none", strings: [String]())
            json.objects("items", [true, false]) { json, flag in
                json.field("flag", flag)
                json.field("names", strings: ["a", "b"])
            }
            json.nullField("last")
        }
        let items = #"[{"flag":true,"names":["a","b"]},{"flag":false,"names":["a","b"]}]"#
        #expect(text == #"{"empty":{},"none":[],"items":\#(items),"last":null}"#)
    }

    @Test func theLongestNumbersAreWrittenInFull() {
        let text = JSONWriter.text { json in
            json.field("a", UInt64.max)
            json.field("b", Int64.min)
            json.field("c", quoted: UInt64.max)
            json.field("d", seconds: .milliseconds(1_500))
            json.field("e", LogIndex(rawValue: 0))
        }
        #expect(
            text == #"{"a":18446744073709551615,"b":-9223372036854775808,"c":"18446744073709551615","d":1.5,"e":0}"#)
    }

    @Test func aMissingStringIsNullOrOmitted() {
        let missing: String? = nil
        let text = JSONWriter.text { json in
            json.field("omitted", ifPresent: missing)
            json.field("null", missing)
            json.field("empty", ifPresent: "")
        }
        #expect(text == #"{"null":null,"empty":""}"#)
    }

    @Test(arguments: [true, false])
    func quotesAndControlCharactersAreAlwaysEscaped(escapesDeceptiveCharacters: Bool) {
        let text = JSONWriter.text { json in
            json.escapesDeceptiveCharacters = escapesDeceptiveCharacters
            json.field("text", "\"\\\né")
            json.name(escaping: "a\"")
            json.element("\u{202E}")
        }
        let deceptive = escapesDeceptiveCharacters ? #"\u202e"# : "\u{202E}"
        #expect(text == #"{"text":"\"\\\né","a\"":"\#(deceptive)"}"#)
    }

    /// Plain ASCII is copied without a second look, so each of these characters alone must rule that out.
    @Test(arguments: [("\\", #"\\"#), ("\"", #"\""#), ("\n", #"\n"#)])
    func oneSpecialCharacterInPlainTextIsEscaped(character: String, escaped: String) {
        let text = JSONWriter.text { $0.field("text", "a" + character + "b") }
        #expect(text == #"{"text":"a\#(escaped)b"}"#)
    }

    @Test func aDocumentMayBeCutInsideAStringAndBetweenElements() {
        let start: [UInt8] = Array("abc".utf8)
        let rest: [UInt8] = Array("d".utf8)
        var first = JSONWriter()
        first.beginArray()
        first.beginString()
        first.appendBase64(start.span)
        var second = JSONWriter()
        second.appendBase64(rest.span)
        second.endString()
        var third = JSONWriter()
        third.resume(afterValue: true)
        third.element(base64: rest.span)
        third.endArray()
        let parts: [String] = [first, second, third].map { String(buffer: $0.bytes) }
        #expect(parts.joined() == #"["YWJjZA==","ZA=="]"#)
    }

    @Test func noCommaSeparatesLines() {
        var json = JSONWriter(capacity: 1)
        for number in 1...2 {
            json.object { $0.field("n", number) }
            json.endLine()
        }
        #expect(String(buffer: json.bytes) == "{\"n\":1}\n{\"n\":2}\n")
    }
}
