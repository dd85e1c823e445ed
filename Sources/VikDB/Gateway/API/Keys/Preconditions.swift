import NIOCore
import VikWire

/// The conditions that `If-Match` and `If-None-Match` place on a key (RFC 9110, 13.1). A key's entity tag is its
/// version in quotes.
struct Preconditions: Equatable {
    enum Tags: Equatable {
        /// `*`: the key exists.
        case any
        case versions([LogIndex])

        func match(_ version: LogIndex?) -> Bool {
            switch self {
            case .any: version != nil
            case .versions(let versions): version.map(versions.contains) ?? false
            }
        }
    }

    private(set) var match: Tags?
    private(set) var noneMatch: Tags?
    /// What is wrong with one of the fields.
    private(set) var malformation: String?
    /// The version in an `If-Match` tag that a proxy has modified, and that therefore matches nothing.
    private var changedTag: LogIndex?

    var isEmpty: Bool { match == nil && noneMatch == nil && malformation == nil }

    mutating func noteMatch(_ field: Span<UInt8>) {
        do throws(HTTPFailure) {
            match = try Self.adding(field, to: match, "If-Match") { tag in
                if tag.isChanged { changedTag = tag.version }
                return !tag.isChanged
            }
        } catch {
            malformation = error.message
        }
    }

    mutating func noteNoneMatch(_ field: Span<UInt8>) {
        do throws(HTTPFailure) {
            noneMatch = try Self.adding(field, to: noneMatch, "If-None-Match") { !$0.hasSuffix }
        } catch {
            malformation = error.message
        }
    }

    /// An entity tag that begins with a version.
    ///
    /// Proxies that compress a response make its tag weak (`W/"7"`) or append the encoding (`"7-gzip"`, `"7;gzip"`). A
    /// client that sends a weak tag back must still get a 304 (RFC 9110, 13.1.2). But a write must not match a modified
    /// tag (13.1.1), which indicates that the client did not see the exact bytes it is about to replace.
    private struct Tag {
        var version: LogIndex
        var isWeak: Bool
        var hasSuffix: Bool
        var isChanged: Bool { isWeak || hasSuffix }

        /// Fails if the tag cannot have come from this server, even through a proxy.
        init?(_ text: Span<UInt8>, isWeak: Bool) {
            var end = 0
            while end < text.count, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(text[end]) { end += 1 }
            let digits = String(copying: text.extracting(..<end))
            guard let version = LogIndex(digits), version > 0, String(version) == digits else { return nil }
            self.version = version
            self.isWeak = isWeak
            hasSuffix = end < text.count
        }
    }

    /// Both fields are lists, and so may be given more than once.
    ///
    /// - Parameter mayMatch: whether a tag can match its version in this header.
    private static func adding(
        _ field: Span<UInt8>, to tags: Tags?, _ name: StaticString, _ mayMatch: (Tag) -> Bool
    ) throws(HTTPFailure) -> Tags {
        if field.isEqual(to: "*") {
            guard tags == nil else { throw malformed(name) }
            return .any
        }
        var versions: [LogIndex] = []
        switch tags {
        case .any: throw malformed(name)
        case .versions(let before): versions = before
        case nil: break
        }
        var offset = 0
        var isAfterTag = false
        while offset < field.count {
            switch field[offset] {
            case UInt8(ascii: " "), UInt8(ascii: "\t"): offset += 1
            // A list may have empty elements (RFC 9110, 5.6.1).
            case UInt8(ascii: ","):
                isAfterTag = false
                offset += 1
            case _ where isAfterTag: throw malformed(name)
            default:
                let isWeak = field.extracting(offset..<field.count).hasPrefix("W/")
                let start = offset + (isWeak ? 2 : 0)
                guard start < field.count, field[start] == UInt8(ascii: "\""),
                    let end = field.firstOffset(of: UInt8(ascii: "\""), from: start + 1)
                else { throw malformed(name) }
                guard versions.count < WireLimits.maxOperationsPerCommand else {
                    throw .malformed(
                        "header \"\(name)\" has more than \(WireLimits.maxOperationsPerCommand) entity tags")
                }
                let tag = Tag(field.extracting(start + 1..<end), isWeak: isWeak)
                versions.append(tag.flatMap { mayMatch($0) ? $0.version : nil } ?? noVersion)
                offset = end + 1
                isAfterTag = true
            }
        }
        guard !versions.isEmpty else { throw malformed(name) }
        return .versions(versions)
    }

    /// An index that no log ever reaches.
    private static let noVersion = LogIndex.max

    private static func malformed(_ name: StaticString) -> HTTPFailure {
        .malformed("header \"\(name)\" is malformed, expected * or versions in quotes, such as \"123\"")
    }

    /// The response to a request whose precondition does not hold.
    ///
    /// - Parameter version: the key's version, or 0 if the key does not exist.
    func failure(at version: LogIndex) -> HTTPFailure {
        var failure = HTTPFailure(
            .preconditionFailed,
            "the precondition does not hold: "
                + (version == 0 ? "there is no such key" : "the key has version \(version)"))
        if let changedTag {
            failure.message +=
                "; a tag that a proxy has changed, such as by compressing the response, never matches in \"If-Match\": "
                + "send \"\(changedTag)\" as the node wrote it, or disable compression in the proxy"
        }
        failure.version = version
        return failure
    }

    // MARK: Reads

    enum Answer {
        case whole
        case notModified
        case failed
    }

    /// How to respond to a GET or HEAD of an existing key.
    func answer(for version: LogIndex) -> Answer {
        if let match, !match.match(version) { return .failed }
        if let noneMatch, noneMatch.match(version) { return .notModified }
        return .whole
    }

    // MARK: Writes

    /// The preconditions as transaction conditions.
    ///
    /// - Throws: a 400 for a precondition that writes do not support.
    func conditions(on key: [UInt8]) throws(HTTPFailure) -> [Transaction.Condition] {
        var conditions: [Transaction.Condition] = []
        switch match {
        case .any: conditions.append(.init(key: key, .number(.version, .notEqual, [0])))
        case .versions(let versions):
            conditions.append(.init(key: key, .number(.version, .equal, versions.map(\.rawValue))))
        case nil: break
        }
        switch noneMatch {
        case .any: conditions.append(.init(key: key, .number(.version, .equal, [0])))
        case .versions: throw .malformed("header \"If-None-Match\" has entity tags, expected * for a write")
        case nil: break
        }
        return conditions
    }
}
