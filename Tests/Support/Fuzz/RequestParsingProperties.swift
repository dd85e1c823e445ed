import Foundation
import NIOCore
import Testing
import VikGateway
import VikTestSupport
import VikWire

/// Header fields, targets and bodies. Accepted input respects the limits and means the same to other parsers.
enum RequestParsingProperties {
    private static let limits: GatewayLimits = {
        var limits = GatewayLimits()
        limits.maxKeyBytes = 12
        limits.maxValueBytes = 24
        limits.maxBatchBytes = 60
        return limits
    }()

    static var all: [FuzzProperty] {
        [putBody, batchBody, rangeBody, memberBody, keyInPath, rangeQuery, contentLength]
    }

    private static func property(
        _ name: String, _ samples: [String], check: @escaping @Sendable (_ input: [UInt8]) throws -> Void
    ) -> FuzzProperty {
        FuzzProperty(name, samples: samples.map { Array($0.utf8) }, rejection: HTTPFailure.self, check: check)
    }

    // MARK: Bodies

    /// Foundation decodes the same value.
    private static var putBody: FuzzProperty {
        property("put body", [#"{"value":"YWJjZGVm"}"#, #" { "value" : "\/\u0041==" } "#, #"{"value":""}"#]) { input in
            let command = try RequestBody.put(key: [1], ByteBuffer(bytes: input), limits).command
            var value: [UInt8]?
            try Command.forEachOperation(in: command) { _, _, put in value = put.map { Array($0) } }
            // Foundation accepts neither line breaks nor missing padding.
            let line = Data(input.filter { $0 != 10 && $0 != 13 })
            let object = try #require(try JSONSerialization.jsonObject(with: line) as? [String: Any])
            var text = try #require(object["value"] as? String).filter { !$0.isNewline }
            while !text.count.isMultiple(of: 4) { text += "=" }
            try #require(value == Data(base64Encoded: text).map { Array($0) } && value!.count <= 24)
        }
    }

    private static var batchBody: FuzzProperty {
        property(
            "batch body", [#"{"keys":["YQ==","Yg=="],"values":["YWJj",""]}"#, #"{"values":["AA=="],"keys":["/+8="]}"#]
        ) { input in
            let batch = try RequestBody.batch(ByteBuffer(bytes: input), limits)
            var sizes: [(key: Int, value: Int)] = []
            try Command.forEachOperation(in: batch.command) { sizes.append(($1.count, $2?.count ?? .max)) }
            try #require(sizes.count == batch.count)
            try #require(sizes.allSatisfy { (1...12).contains($0.key) && $0.value <= 24 })
            try #require(sizes.reduce(0) { $0 + $1.key + $1.value } <= 60)
        }
    }

    private static var rangeBody: FuzzProperty {
        property("range body", [#"{"start_key":"YQ==","end_key":"Yg==","limit":17}"#, #"{"limit":10000}"#, "{}"]) {
            input in
            let range = try RequestBody.range(ByteBuffer(bytes: input), limits)
            try #require((1...10_000).contains(range.limit ?? 1))
        }
    }

    private static var memberBody: FuzzProperty {
        property(
            "member body",
            [
                #"{"node_id":"node4","address":"10.0.0.4:9090","voter":false}"#,
                #"{"address":"[::1]:1","node_id":"n\u00f8de \ud83d\ude00"}"#,
            ]
        ) { input in
            let request = try AdminBody.request(.setMember, ByteBuffer(bytes: input))
            guard case .setMember(let nodeName, let address, _) = request else { preconditionFailure("\(request)") }
            try #require(try HostPort.parse(address).description == address)
            try #require(
                (1...128).contains(nodeName.utf8.count) && nodeName.utf8.allSatisfy { $0 >= 0x20 && $0 != 0x7f })
        }
    }

    // MARK: Targets

    /// A key has only one encoding, apart from alphabet, padding, line breaks and percent-encoding.
    private static var keyInPath: FuzzProperty {
        property("key in a path", ["/kv/YWJjZGVm", "/kv/%2B_-%2f?consistency=linearizable", "/kv/-_8=", "/kv/%59Q"]) {
            input in
            let target = try RequestTarget.originForm(String(decoding: input, as: UTF8.self)).target
            guard target.hasPrefix("/kv/") else { return }
            let path = String(target.dropFirst(4).prefix { $0 != "?" })
            let key = try RequestTarget.key(inBase64: path.utf8.span)
            let name = try #require(path.removingPercentEncoding)
            let text = name.replacing("-", with: "+").replacing("_", with: "/")
            let padding = CharacterSet(charactersIn: "=")
            try #require(
                text.filter { !$0.isNewline }.trimmingCharacters(in: padding)
                    == base64(key).trimmingCharacters(in: padding))
        }
    }

    /// An accepted range means the same to every client, including those that write a space as `+` or use `;` as a
    /// separator.
    private static var rangeQuery: FuzzProperty {
        property(
            "range query",
            [
                "/kv/range?start=a%20b&end=c+d&limit=5&encoding=base64&consistency=stale", "/kv/range?start=a+b",
                "/kv/range?start=a%2Bb&end=c%20d&limit=7", "/kv/range?start=a;end=b", "http://a:1/kv/range?",
            ]
        ) { input in
            let target = try RequestTarget.originForm(String(decoding: input, as: UTF8.self)).target
            guard target.hasPrefix("/kv/range?") else { return }
            let range = try RangeRequest(query: String(target.dropFirst(10)).utf8.span, limits)
            try #require((1...10_000).contains(range.limit ?? 1))
            let query = target.split(separator: "?", maxSplits: 1).dropFirst().first ?? ""
            var values: [String: [UInt8]] = [:]
            for parameter in query.split(whereSeparator: { $0 == "&" || $0 == ";" }) {
                let parts = parameter.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                values[String(decoding: formDecoded(parts[0]), as: UTF8.self)] =
                    parts.count == 2 ? formDecoded(parts[1]) : []
            }
            guard values["encoding"] == nil else { return }
            try #require(values["start"] ?? [] == range.start && values["end"] ?? [] == range.end)
        }
    }

    /// Follows application/x-www-form-urlencoded; accepted input has no stray `%`.
    private static func formDecoded(_ text: Substring) -> [UInt8] {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), let value = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                bytes.append(value)
                rest = rest.dropFirst(2)
            } else {
                bytes.append(byte == UInt8(ascii: "+") ? 0x20 : byte)
            }
        }
        return bytes
    }

    // MARK: Header fields

    /// A proxy that forwards the request reads the same length.
    private static var contentLength: FuzzProperty {
        property(
            "content length",
            [
                "Host: x\nContent-Length: 16\nExpect: 100-continue\nContent-Type: application/json; charset=utf-8",
                "hOST: x\ntransfer-encoding: Chunked\nContent-Encoding: identity", "Host: x\nContent-Length: \t0 ",
                "Host: x\nContent-Length: 020\nOrigin: null", "Host: x\nContent-Length: +20\nConnection: upgrade",
                "Host: x\nOrigin: http://a\nSec-Fetch-Site: none\nX-Forwarded-For: b\n"
                    + "Access-Control-Request-Method: PUT",
            ]
        ) { input in
            var random = SplitMix64(input: input)
            let fields = String(decoding: input, as: UTF8.self).split(separator: "\n").map { line in
                let parts = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
                return (name: String(parts[0]), value: String(parts.dropFirst().first ?? ""))
            }
            let read = try RequestFields(fields, isHTTP10: .random(using: &random))
            let lengths = fields.filter { $0.name.lowercased() == "content-length" }.map {
                $0.value.trimmingCharacters(in: CharacterSet(charactersIn: " \t"))
            }
            try #require(lengths == read.contentLength.map { [String($0)] } ?? [])
        }
    }
}
