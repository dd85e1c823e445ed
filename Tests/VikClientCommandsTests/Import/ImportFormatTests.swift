import Testing
import VikClient
import VikClientCommands

/// The input of `vikdb import`, in the forms that people and programs save it.
@Suite struct ImportFormatTests {
    private static let pair = #"{"key":"YQ==","value":"MQ=="}"#

    /// The result must not depend on how the input arrives.
    private func read(_ bytes: [UInt8]) throws -> (records: [ImportRecord], isPartial: Bool) {
        let results = try [1, 7, 1 << 20].map { pieceBytes in
            var rest = bytes[...]
            var reader = try ImportReader(path: "input") {
                defer { rest = rest.dropFirst(pieceBytes) }
                return Array(rest.prefix(pieceBytes))
            }
            var records: [ImportRecord] = []
            while let record = try reader.next() { records.append(record) }
            return (records: records, isPartial: reader.isPartial)
        }
        #expect(results.allSatisfy { $0 == results[0] })
        return results[0]
    }

    private func records(_ text: String) throws -> [ImportRecord] { try read(Array(text.utf8)).records }
    private func pairs(_ text: String) throws -> [String] { try records(text).map { "\($0.key)=\($0.value)" } }

    @Test(arguments: [
        pair, pair + "\r\n\r\n\n  \t\r\n", "\u{FEFF}" + pair, "\u{FEFF}\n" + pair, " " + pair + " ", pair + ",\n",
        #"{"key":"YQ==","value":"MQ==","version":18446744073709551615}"#,
        #"{"created":5,"key":"YQ==","value":"MQ==","version":7,"writes":2}"#,
        "{\n  \"version\": 7,\n  \"value\": \"MQ==\",\n  \"key\": \"YQ==\"\n}\n",
    ])
    func whitespaceByteOrderMarksAndVersionsAreIgnored(text: String) throws {
        #expect(try pairs(text) == ["a=1"])
    }

    @Test(arguments: ["\n", "\r", "\r\n", ",\n", "", "\n\u{FEFF}"]) func recordsMayHaveAnySeparator(separator: String)
        throws
    {
        #expect(try pairs(Self.pair + separator + Self.pair) == ["a=1", "a=1"])
    }

    /// pandas writes these when a column has gaps.
    @Test func nullMeansAbsentAndNumbersMayHaveAFraction() throws {
        let records = try records(
            """
            {"key":"YQ==","value":"MQ==","version":null,"expires_in":null,"lease":null}
            {"key":"Yg==","value":"Mg==","version":8.0,"expires_in":1107.0,"lease":null}
            {"key":"Yw==","value":"","expires_in":1.5}
            {"key":"ZA==","value":"","lease":812.0}
            """)
        #expect(records.map(\.ttl) == [nil, .seconds(1_107), .seconds(2), nil])
        #expect(records.map(\.isLeased) == [false, false, false, true])
    }

    @Test(arguments: ["-1", "\"60\"", "nul", "1e30", "true"]) func invalidExpiryIsRejected(text: String) {
        let failure = #expect(throws: CommandFailure.self) {
            try records(#"{"key":"YQ==","value":"","expires_in":\#(text)}"#)
        }
        #expect(failure?.sentence.contains("expires_in") == true)
    }

    @Test func lastRecordForAKeyWins() throws {
        let ending = #"{"key":"YQ==","value":"Mg==","expires_in":60}"#
        for text in [ending + Self.pair, Self.pair + ending] {
            var batch = ImportBatch()
            for record in try records(text) { batch.append(record) }
            #expect(try batch.records == records(text).suffix(1))
        }
    }

    @Test(arguments: [
        ("users/1\tAda", #"{"key":"<base64>","value":"<base64>"}"#),
        (#"{"key":"YQ==","version":7}"#, #""value" is missing"#), (#"{"key":"a b","value":"MQ=="}"#, #""key" is not"#),
        (pair + "\n" + #"{"key":"YQ==","value":"MQ==""# + "\n" + pair, "line 2: its object has no end"),
        (#"{"key":"YQ==","value":"MQ==","ttl":60}"#, #"unknown field "ttl""#), (#"{"key":"","value":""}"#, "empty"),
        (#"{"key":"YQ==","value":"","value":"MQ=="}"#, "twice"), ("\u{0}{\u{0}\"", "UTF-16"),
        (#"[{"key":"a","flags":0},]"#, "comma follows"), (#"[{"key":"a","flags":0}"#, "ends in the middle"),
        (#"[{"key":"a","flags":0}{"key":"b","flags":0}]"#, "one comma"), ("[1]", "array of objects"),
        ("[] x", "other text"), ("[" + pair + "]", "looks like Base64"),
        (#"[{"key":"Y2ZnL2Ri","value":""}]"#, "looks like Base64"),
        (#"[{"key":"////","value":"","version":3}]"#, "looks like Base64"),
        (#"[{"key":"a","flags":0},{"key":"a","flags":0,"namespace":"shop"}]"#, "shop"),
        (#"[{"key":"a","flags":0},{"key":"a","flags":0,"partition":"shop"}]"#, "shop"),
    ])
    func invalidInputIsRejectedWithItsCause(text: String, cause: String) {
        let failure = #expect(throws: CommandFailure.self) { try records(text) }
        #expect(failure?.sentence.contains(cause) == true, "\(failure?.sentence ?? "")")
    }

    @Test(arguments: [
        #"[{"key":"é/😀","flags":0,"value":"MQ=="}]"#, #"{"é/😀":"1"}"#, #"{"key":"w6kv8J+YgA==","value":"MQ=="}"#,
        #"{"kvs":[{"key":"w6kv8J+YgA==","mod_revision":2,"value":"MQ=="}]}"#,
    ])
    func everyFormMayBeInUTF16(text: String) throws {
        let units = Array(("\u{FEFF}" + text + "\r\n").utf16)
        let little = units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let big = units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        for bytes in [little, big] { #expect(try read(bytes).records.map { "\($0.key)=\($0.value)" } == ["é/😀=1"]) }
    }

    // MARK: Consul and etcd

    @Test func consulsKeysArePlainTextEvenIfTheyLookLikeBase64() throws {
        let text = #"[{"key": "app/host", "flags": 0, "value": "ZGIx"}, {"key": "}\"]", "flags": 7, "value": ""}]"#
        #expect(try pairs(text) == ["app/host=db1", "}\"]="])
        #expect(try records(text).map(\.losesFlags) == [false, true])
    }

    @Test(arguments: [
        (#"{"key":"app/host","value":"ZGIx"}"#, "app/host=db1"), (#"{"key":"app/"}"#, "app/="),
        (#"{"LockIndex":0,"Key":"a","Flags":0,"Value":null,"CreateIndex":7}"#, "a="),
        (#"{"key":"a","comment":{"x":["}"]},"KEY":"b","value":"MQ=="}"#, "b=1"),
    ])
    func arrayIsReadAsLenientlyAsConsulReadsIt(element: String, pair: String) throws {
        #expect(try pairs("[\(element)]") == [pair])
    }

    @Test(arguments: ["3304740253564472344", "3304740253564472300", "16210313421097356768"])
    func consulsLocksAndSemaphoresAreRecognized(flags: String) throws {
        let record = try #require(try records(#"[{"key":"job/.lock","flags":\#(flags),"value":""}]"#).first)
        #expect(record.isConsulLock && !record.losesFlags)
    }

    @Test func keyThatConsulsSessionHoldsCountsAsLeased() throws {
        #expect(
            try records(#"[{"Key":"a","Session":"7f"},{"Key":"b","Session":""}]"#).map(\.isLeased) == [true, false])
    }

    @Test func consulsNamespacesAndPartitionsAreAcceptedWhileTheirKeysDiffer() throws {
        let elements = [
            #"{"key":"a","flags":0,"value":"","namespace":"default","partition":"default"}"#,
            #"{"key":"b","flags":0,"value":"","namespace":"shop"}"#, #"{"key":"a","flags":0,"value":""}"#,
        ]
        #expect(try records("[" + elements.joined(separator: ",") + "]").count == 3)
    }

    @Test(arguments: [false, true]) func etcdsLeasedKeysAndAPartialExportAreNoticed(hasMore: Bool) throws {
        let text =
            #"{"header":{"revision":4},"kvs":[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1},"#
            + #"{"key":"Yg==","mod_revision":3,"value":"MQ==","lease":-7587821338341002662}],"#
            + (hasMore ? #""more":true,"# : "") + #""count":2}"#
        #expect(try pairs(text) == ["a=", "b=1"] && records(text).map(\.isLeased) == [false, true])
        #expect(try read(Array(text.utf8)).isPartial == hasMore)
    }

    @Test(arguments: ["[]", #"{"header":{"revision":1}}"#]) func emptyExportHasNoKeys(text: String) throws {
        #expect(try records(text).isEmpty)
    }
}
