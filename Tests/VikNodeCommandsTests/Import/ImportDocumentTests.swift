import NIOCore
import Testing
import VikNodeCommands
import VikTestSupport

/// The exports of Consul and etcd as input for `vikdb import`.
@Suite struct ImportDocumentTests {
    private struct Problem: Error {
        let sentence: String
    }

    private func read(_ text: String) throws -> (body: String, batch: PairBatch, isPartial: Bool) {
        var splitter = DocumentSplitter(try #require(DocumentSplitter.Format(start: Array(text.utf8))))
        var batch = PairBatch()
        do {
            for byte in text.utf8 {
                guard let object = try splitter.take(byte) else { continue }
                if let problem = batch.append(object: object.span, isInArray: splitter.format == .array) {
                    throw Problem(sentence: problem)
                }
            }
            try splitter.finish()
        } catch let failure as DocumentSplitter.Failure {
            throw Problem(sentence: failure.sentence)
        }
        return (batch.requests.map { String(buffer: $0.body) }.joined(), batch, splitter.isPartial)
    }

    @Test(arguments: ["\n", "\r\n", ""], ["", "\u{FEFF}"])
    func consulsKeysArePlainTextEvenIfTheyLookLikeBase64(newline: String, mark: String) throws {
        let lines = [
            "[", #"{"key": "app/host", "flags": 0, "value": "ZGIx"},"#, #"{"key": "}\"]", "flags": 7, "value": ""}"#,
            "]", "",
        ]
        let (body, batch, _) = try read(mark + lines.joined(separator: newline))
        #expect(body == #"{"keys":["\#(base64("app/host"))","\#(base64("}\"]"))"],"values":["ZGIx",""]}"#)
        #expect(batch.flagged == 1)
    }

    @Test(arguments: [false, true]) func etcdsLeasedKeysAreSkippedAndAPartialExportIsNoticed(hasMore: Bool) throws {
        let (body, batch, isPartial) = try read(
            #"{"header":{"revision":4},"kvs":[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1},"#
                + #"{"key":"Yg==","mod_revision":3,"value":"MQ==","lease":-7587821338341002662}],"#
                + (hasMore ? #""more":true,"# : "") + #""count":2}"#)
        #expect(body == #"{"keys":["YQ=="],"values":[""]}"#)
        #expect(batch.leftOut == 1 && isPartial == hasMore)
    }

    @Test(arguments: ["[]", #"{"header":{"revision":1}}"#]) func emptyExportHasNoKeys(text: String) throws {
        #expect(try read(text).body.isEmpty)
    }

    @Test(arguments: [
        (#"[{"key":"a","flags":0},]"#, "comma follows"), (#"[{"key":"a","flags":0}"#, "ends in the middle"),
        (#"[{"key":"a","flags":0}{"key":"b","flags":0}]"#, "one comma"), ("[1]", "array of objects"),
        ("[] x", "other text"), (#"[{"key":"YQ==","value":""}]"#, #""flags" is missing"#),
    ])
    func invalidDocumentIsRejectedWithItsCause(text: String, cause: String) {
        #expect(#expect(throws: Problem.self) { try read(text) }?.sentence.contains(cause) == true)
    }

    @Test(arguments: ["3304740253564472344", "3304740253564472300", "16210313421097356768"])
    func consulsLocksAndSemaphoresAreSkipped(flags: String) throws {
        let (body, batch, _) = try read(#"[{"key":"job/.lock","flags":\#(flags),"value":""}]"#)
        #expect(body.isEmpty && batch.consulLocks == 1 && batch.flagged == 0)
    }

    @Test func consulsNamespacesAndPartitionsAreAcceptedWhileTheirKeysDiffer() throws {
        let records = [
            #"{"key":"a","flags":0,"value":"","namespace":"default","partition":"default"}"#,
            #"{"key":"b","flags":0,"value":"","namespace":"shop"}"#, #"{"key":"a","flags":0,"value":""}"#,
        ]
        #expect(try read("[" + records.joined(separator: ",") + "]").batch.count == 3)
    }

    @Test(arguments: ["namespace", "partition"]) func equalKeysOfDifferentOriginsAreNotMerged(field: String) {
        let text = #"[{"key":"a","flags":0,"value":""},{"key":"a","flags":0,"value":"","\#(field)":"shop"}]"#
        #expect(#expect(throws: Problem.self) { try read(text) }?.sentence.contains("shop") == true)
    }
}
