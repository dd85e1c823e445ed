import NIOCore
import Testing
import VikNodeCommands

/// Input lines for `vikdb import`, in the forms that people and programs save them.
@Suite struct ImportFormatTests {
    private static let pair = #"{"key":"YQ==","value":"MQ=="}"#

    private func read(_ lines: [[UInt8]]) -> (batch: String, problems: [String]) {
        var batch = PairBatch()
        let problems = lines.compactMap { batch.append(line: $0.span) }
        return (batch.requests.map { "\($0.path) \(String(buffer: $0.body))" }.joined(separator: "\n"), problems)
    }

    @Test(arguments: [
        [pair], [pair + "\r", "\r", "", "  \t\r"], ["\u{FEFF}" + pair], ["\u{FEFF}", pair], [" " + pair + " "],
        [#"{"key":"YQ==","value":"MQ==","version":18446744073709551615}"#],
        [#"{"created":5,"key":"YQ==","value":"MQ==","version":7,"writes":2}"#],
        [#"{ "version": 7, "value": "MQ==", "key": "YQ==" }"#],
    ])
    func whitespaceByteOrderMarksAndVersionsAreIgnored(lines: [String]) {
        let (batch, problems) = read(lines.map { Array($0.utf8) })
        #expect(problems.isEmpty)
        #expect(batch == #"/kv/batch {"keys":["YQ=="],"values":["MQ=="]}"#)
    }

    /// The remaining TTL is carried over. A key that was attached to a lease would never expire.
    @Test func remainingTTLIsImportedAndLeasedKeysAreSkipped() {
        let lines = [
            #"{"key":"Yg==","value":"MQ==","expires_in":60}"#, Self.pair, #"{"key":"YQ==","value":"","lease":812}"#,
        ]
        let (batch, problems) = read(lines.map { Array($0.utf8) })
        #expect(problems.isEmpty)
        #expect(
            batch == #"/kv/batch {"keys":["YQ=="],"values":["MQ=="]}"# + "\n"
                + #"/kv/txn {"then":[{"op":"put","key":"Yg==","value":"MQ==","ttl":60}]}"#)
    }

    /// pandas writes these when a column has gaps.
    @Test func nullMeansAbsentAndNumbersMayHaveAFraction() {
        let lines = [
            #"{"key":"YQ==","value":"MQ==","version":null,"expires_in":null,"lease":null}"#,
            #"{"key":"Yg==","value":"Mg==","version":8.0,"expires_in":1107.0,"lease":null}"#,
            #"{"key":"Yw==","value":"","expires_in":1.5}"#, #"{"key":"ZA==","value":"","lease":812.0}"#,
        ]
        let (batch, problems) = read(lines.map { Array($0.utf8) })
        #expect(problems.isEmpty)
        #expect(
            batch == #"/kv/batch {"keys":["YQ=="],"values":["MQ=="]}"# + "\n"
                + #"/kv/txn {"then":[{"op":"put","key":"Yg==","value":"Mg==","ttl":1107},"#
                + #"{"op":"put","key":"Yw==","value":"","ttl":2}]}"#)
    }

    @Test(arguments: ["-1", "\"60\"", "nul", "1e30", "true"]) func invalidExpiryIsRejected(text: String) {
        let problems = read([Array(#"{"key":"YQ==","value":"","expires_in":\#(text)}"#.utf8)]).problems
        #expect(problems.first?.contains("expires_in") == true)
    }

    /// As always, the last line for a key wins.
    @Test func lastLineForAKeyWins() {
        let ending = #"{"key":"YQ==","value":"Mg==","expires_in":60}"#
        let put = #"/kv/txn {"then":[{"op":"put","key":"YQ==","value":"Mg==","ttl":60}]}"#
        #expect(!read([ending, Self.pair].map { Array($0.utf8) }).batch.contains("/kv/txn"))
        #expect(read([Self.pair, ending].map { Array($0.utf8) }).batch.hasSuffix(put))
        #expect(read([ending, ending].map { Array($0.utf8) }).batch == put)
    }

    /// The error identifies invalid input and says how to convert it to lines.
    @Test(arguments: [
        ("[", "JSON array"), ("{", "jq -c ."), (pair + ",", "ends with a comma"),
        (pair + "\r" + pair, "carriage return"),
        ("users/1\tAda", #"{"key":"<base64>","value":"<base64>"}"#),
        (#"{"key":"YQ==","version":7}"#, #""value" is missing"#),
        (#"{"key":"a b","value":"MQ=="}"#, #""key" is not"#), (#"{"key":"YQ==","value":"MQ=="#, "where the line ends"),
        (#"{"key":"YQ==","value":"MQ==","ttl":60}"#, #"unknown field "ttl""#), (#"{"key":"","value":""}"#, "empty"),
    ])
    func invalidLinesAreRejectedWithAHint(line: String, mention: String) {
        let problems = read([Array(line.utf8)]).problems
        #expect(problems.count == 1 && problems[0].contains(mention), "\(problems)")
    }

    @Test func utf16InputIsRejectedWithAHint() {
        let units = Array(Self.pair.utf16)
        let little = units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let big = units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        for line in [[0xFF, 0xFE] + little, [0xFE, 0xFF] + big, little, big] {
            #expect(read([line]).problems.first?.contains("UTF-16") == true)
        }
    }

    /// The output of `vikdb export` can be read back.
    @Test func exportedLineCanBeImported() {
        var buffer = ByteBuffer()
        let bytes = [UInt8](0...255)
        bytes.withUnsafeBytes { PairLines.write(key: $0, value: $0, into: &buffer) }
        let line = Array(buffer.readableBytesView.dropLast())
        var batch = PairBatch()
        #expect(batch.append(line: line.span) == nil)
        #expect(batch.count == 1 && batch.bytes == 512)
    }
}
