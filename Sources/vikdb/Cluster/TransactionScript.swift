import FoundationEssentials
import VikClient
import VikWire

/// The text form of a transaction, with one condition or operation per line:
///
///     if version lock == 0
///     if value owner == "nobody yet"
///     put lock me
///     get owner
///     else
///     get owner
///
/// Words are separated by spaces. A word that contains spaces is quoted, and a quoted word may use the escapes `\n`,
/// `\t`, `\"`, `\\` and `\u{…}` (a hexadecimal code point). A line that begins with `#` is a comment. A leading byte
/// order mark is ignored.
struct TransactionScript {
    struct Failure: Error {
        let sentence: String
    }

    enum Operation {
        case get(Data)
        case put(Data, value: String)
        case delete(Data)
        case deletePrefix(Data)
        case increment(Data, by: Int64)
        case touch(Data, milliseconds: UInt64, version: UInt64?)

        func add(to operations: inout VikClient.Operations) {
            switch self {
            case .get(let key): operations.get(key)
            case .put(let key, let value): operations.put(key, value)
            case .delete(let key): operations.delete(key)
            case .deletePrefix(let prefix): operations.delete(prefix: prefix)
            case .increment(let key, let amount): operations.increment(key, by: amount)
            case .touch(let key, let milliseconds, let version):
                operations.touch(key, expiresAfter: .milliseconds(milliseconds), version: version)
            }
        }
    }

    private(set) var conditions: [VikClient.Condition] = []
    private(set) var then: [Operation] = []
    private(set) var otherwise: [Operation] = []
    private var isInElse = false
    private let key: (String) throws -> Data

    /// - Parameter key: decodes a key as written in the script.
    init(_ text: String, key: @escaping (String) throws -> Data) throws(Failure) {
        self.key = key
        let text = text.drop { $0 == "\u{FEFF}" }
        for (number, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            do {
                let words = try Self.words(of: line)
                if let first = words.first, !first.hasPrefix("#") { try read(first, Array(words.dropFirst())) }
            } catch {
                throw Failure(sentence: "line \(number + 1): \((error as? Failure)?.sentence ?? "\(error)")")
            }
        }
    }

    private mutating func read(_ verb: String, _ words: [String]) throws {
        let operation: Operation
        switch (verb, words.count) {
        case ("if", _) where then.isEmpty && !isInElse: return conditions.append(try condition(words))
        case ("if", _): throw Failure(sentence: "conditions must come before all operations")
        case ("else", 0) where !isInElse:
            isInElse = true
            return
        case ("put", 2): operation = .put(try key(words[0]), value: words[1])
        case ("get", 1): operation = .get(try key(words[0]))
        case ("delete", 1): operation = .delete(try key(words[0]))
        case ("delete-prefix", 1): operation = .deletePrefix(try key(words[0]))
        case ("increment", 2):
            guard let amount = Int64(words[1]) else { throw Failure(sentence: "\"\(words[1])\" is not a whole number") }
            operation = .increment(try key(words[0]), by: amount)
        case ("touch", 3):
            let version = UInt64(words[2])
            guard version != nil || words[2] == "any" else { throw Failure(sentence: "expected a version, or any") }
            let milliseconds = try FlagValues.duration(WireLimits.lifetimes)(words[1])
            operation = .touch(try key(words[0]), milliseconds: milliseconds, version: version)
        default:
            throw Failure(
                sentence: "expected if …, put KEY VALUE, get KEY, delete KEY, delete-prefix KEY, increment KEY BY, "
                    + "touch KEY TTL VERSION, or a single else")
        }
        if isInElse { otherwise.append(operation) } else { then.append(operation) }
    }

    private func condition(_ words: [String]) throws -> VikClient.Condition {
        if words.count == 2, words[0] == "exists" { return .exists(try key(words[1])) }
        if words.count == 2, words[0] == "missing" { return .absent(try key(words[1])) }
        guard words.count == 4, let comparison = VikClient.Condition.Comparison(rawValue: words[2]) else {
            throw Failure(sentence: "expected if exists KEY, if missing KEY, or if version KEY == NUMBER")
        }
        func number() throws(Failure) -> UInt64 {
            guard let number = UInt64(words[3]) else {
                throw Failure(sentence: "\"\(words[3])\" is not a whole number")
            }
            return number
        }
        return switch words[0] {
        case "value": try .value(of: key(words[1]), comparison, words[3])
        case "version": try .version(of: key(words[1]), comparison, number())
        case "created": try .firstVersion(of: key(words[1]), comparison, number())
        case "writes": try .writeCount(of: key(words[1]), comparison, number())
        default: throw Failure(sentence: "\"\(words[0])\" is not version, created, writes or value")
        }
    }

    private static let escapes: [Character: Character] = ["n": "\n", "t": "\t", "\"": "\"", "\\": "\\"]

    /// - Parameter characters: the text after a backslash, escaped as by vikdb scan.
    private static func unescaped(_ characters: inout Substring.Iterator) throws(Failure) -> Character {
        let next = characters.next()
        if let meant = next.flatMap({ escapes[$0] }) { return meant }
        if next == "u", characters.next() == "{" {
            var digits = ""
            while let digit = characters.next(), digit != "}" { digits.append(digit) }
            if let scalar = UInt32(digits, radix: 16).flatMap(UnicodeScalar.init) { return Character(scalar) }
        }
        throw Failure(sentence: "expected n, t, u{…}, a quote or a backslash after a backslash")
    }

    /// Splits a line at its spaces.
    private static func words(of line: Substring) throws(Failure) -> [String] {
        var words: [String] = []
        var word: String?
        var isQuoted = false
        var characters = line.makeIterator()
        while let character = characters.next() {
            switch character {
            case "\"":
                isQuoted.toggle()
                word = word ?? ""
            case "\\" where isQuoted: word?.append(try unescaped(&characters))
            case " " where !isQuoted, "\t" where !isQuoted:
                if let complete = word { words.append(complete) }
                word = nil
            default: word = (word ?? "") + String(character)
            }
        }
        guard !isQuoted else { throw Failure(sentence: "a quote is not closed") }
        if let word { words.append(word) }
        return words
    }
}
