import NIOCore
import VikService
import VikWire

/// Reads the parameters of a raw query one by one. It holds only its position and the names seen; the query is passed
/// to each call.
struct QueryParameters {
    private let names: [String]
    private let repeatable: [String]
    private var seen: Set<String> = []
    private var offset = 0

    init(_ names: [String], repeatable: [String] = []) {
        self.names = names
        self.repeatable = repeatable
    }

    struct Parameter {
        var name: String
        var value: [UInt8]
        /// Whether the value has a `+` that is not percent-encoded. It is a plus in a URL, but a space in a form, and
        /// some clients encode queries as forms.
        var hasBarePlus: Bool

        func flag() throws(HTTPFailure) -> Bool {
            guard let flag = QueryParameters.boolean(value.span) else {
                throw .malformed("parameter \"\(name)\" is neither true nor false")
            }
            return flag
        }

        func index() throws(HTTPFailure) -> LogIndex {
            let digits = String(decoding: value, as: UTF8.self)
            guard let index = LogIndex(digits), String(index) == digits, index <= WireLimits.maxIndex else {
                throw .malformed(
                    "parameter \"\(name)\" is not a log index, expected a \"version\" or \"index\" from a response")
            }
            return index
        }
    }

    /// Nil unless `text` spells a Boolean. Python's HTTP libraries capitalize them.
    static func boolean(_ text: Span<UInt8>) -> Bool? {
        if text.isEqual(to: "true") || text.isEqual(to: "True") { return true }
        if text.isEqual(to: "false") || text.isEqual(to: "False") { return false }
        return nil
    }

    /// The first parameter that begins with `name`, for routes that do not read all of theirs here.
    ///
    /// - Throws: a 400 unless it has exactly this name and a Boolean value.
    static func flag(_ name: StaticString, in query: Span<UInt8>) throws(HTTPFailure) -> Bool? {
        var offset = 0
        while offset < query.count {
            let end = query.firstOffset(of: UInt8(ascii: "&"), from: offset) ?? query.count
            let parameter = PercentDecoding.decode(query.extracting(offset..<end)) ?? []
            offset = end + 1
            guard parameter.span.hasPrefix(name) else { continue }
            let equals = name.utf8CodeUnitCount
            guard parameter.span.firstOffset(of: UInt8(ascii: "=")) == equals,
                let flag = boolean(parameter.span.extracting(equals + 1..<parameter.count))
            else { throw .malformed("parameter \"\(name)\" is neither true nor false") }
            return flag
        }
        return nil
    }

    /// The next parameter, percent-decoded; one without `=` has an empty value. Nil: there are no more.
    ///
    /// - Throws: a 400 for a parameter that is unknown, repeated, or badly encoded, and for a `;`.
    mutating func next(in query: Span<UInt8>) throws(HTTPFailure) -> Parameter? {
        while offset < query.count {
            let end = query.firstOffset(of: UInt8(ascii: "&"), from: offset) ?? query.count
            let parameter = query.extracting(offset..<end)
            offset = end + 1
            if parameter.isEmpty { continue }
            // Some clients use it as a separator, others as a byte of the value.
            guard parameter.firstOffset(of: UInt8(ascii: ";")) == nil else {
                throw .malformed(
                    "the query has a \";\", expected \"&\" between parameters, and %3B for a semicolon in a value")
            }
            let equals = parameter.firstOffset(of: UInt8(ascii: "=")) ?? parameter.count
            let name = String(decoding: try decode(parameter.extracting(..<equals), "the query"), as: UTF8.self)
            guard names.contains(name) else {
                let expected = names.isEmpty ? "none here" : names.joined(separator: ", ")
                throw .malformed("unknown parameter \"\(name.prefix(64))\", expected \(expected)")
            }
            let isNew = seen.insert(name).inserted
            guard isNew || repeatable.contains(name) else {
                throw .malformed("parameter \"\(name)\" is given twice")
            }
            let value = parameter.extracting(min(equals + 1, parameter.count)..<parameter.count)
            return Parameter(
                name: name, value: try decode(value, "parameter \"\(name)\""),
                hasBarePlus: value.firstOffset(of: UInt8(ascii: "+")) != nil)
        }
        return nil
    }

    private func decode(_ text: Span<UInt8>, _ what: String) throws(HTTPFailure) -> [UInt8] {
        guard let bytes = PercentDecoding.decode(text) else {
            throw .malformed("\(what) has a \"%\" that is not followed by two hexadecimal digits")
        }
        return bytes
    }
}

/// Percent-decoding (RFC 3986). The result is bytes, as keys are, not UTF-8; and `+` is a plus.
enum PercentDecoding {
    /// Decodes `text`. Returns nil if any `%` is not followed by two hexadecimal digits.
    static func decode(_ text: Span<UInt8>) -> [UInt8]? {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.count)
        var offset = 0
        while offset < text.count {
            if text[offset] == UInt8(ascii: "%") {
                guard offset + 2 < text.count, let high = Hex.value(of: text[offset + 1]),
                    let low = Hex.value(of: text[offset + 2])
                else { return nil }
                bytes.append(high << 4 | low)
                offset += 3
            } else {
                bytes.append(text[offset])
                offset += 1
            }
        }
        return bytes
    }
}

/// A client's freshness requirements for a read.
package struct ReadParameters: Equatable {
    /// The node waits until it has applied this index.
    package var minIndex: LogIndex = 0
    /// Nil selects this node's default.
    package var consistency: ReadConsistency?

    static let names = ["consistency", "min_index"]

    init() {}

    /// Parses a query that may contain only these parameters.
    ///
    /// - Throws: a 400 for a parameter that is malformed or unknown.
    init(_ query: Span<UInt8>) throws(HTTPFailure) {
        guard !query.isEmpty else { return }
        var parameters = QueryParameters(Self.names)
        while let parameter = try parameters.next(in: query) { try note(parameter) }
    }

    mutating func note(_ parameter: QueryParameters.Parameter) throws(HTTPFailure) {
        guard parameter.name == "min_index" else {
            consistency = try ReadConsistency(parameter: parameter.value)
            return
        }
        minIndex = try parameter.index()
    }

    /// Appends the parameters that the client supplied, each with a leading `&`.
    func write(into buffer: inout ByteBuffer) {
        if let consistency {
            buffer.writeStaticString("&consistency=")
            buffer.writeString(consistency.rawValue)
        }
        if minIndex > 0 {
            buffer.writeStaticString("&min_index=")
            buffer.writeString(String(minIndex))
        }
    }
}

extension ReadConsistency {
    fileprivate init(parameter value: [UInt8]) throws(HTTPFailure) {
        guard let known = ReadConsistency(rawValue: String(decoding: value, as: UTF8.self)) else {
            let expected = ReadConsistency.allCases.map(\.rawValue).joined(separator: " or ")
            throw .malformed("parameter \"consistency\" is unknown, expected \(expected)")
        }
        self = known
    }
}
