import FoundationEssentials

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

    /// The body of `POST /kv/txn`.
    struct Body: Encodable {
        var `if`: [Condition] = []
        var then: [Operation] = []
        var `else`: [Operation] = []
    }

    struct Condition: Encodable {
        let key: Data
        let target: String
        let op: String
        let value: Value
    }

    enum Value: Encodable {
        case number(UInt64)
        case bytes(Data)
        case boolean(Bool)

        func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            switch self {
            case .number(let number): try container.encode(number)
            case .bytes(let bytes): try container.encode(bytes)
            case .boolean(let boolean): try container.encode(boolean)
            }
        }
    }

    struct Operation: Encodable {
        var op: String
        var key: Data?
        var value: Data?
        var prefix: Data?
    }

    private(set) var body = Body()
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
        var operation = Operation(op: verb)
        switch (verb, words.count) {
        case ("if", _) where body.then.isEmpty && !isInElse: return body.if.append(try condition(words))
        case ("if", _): throw Failure(sentence: "conditions must come before all operations")
        case ("else", 0) where !isInElse:
            isInElse = true
            return
        case ("put", 2):
            operation.key = try key(words[0])
            operation.value = Data(words[1].utf8)
        case ("get", 1), ("delete", 1): operation.key = try key(words[0])
        case ("delete-prefix", 1):
            operation.op = "delete_range"
            operation.prefix = try key(words[0])
        default:
            throw Failure(
                sentence: "expected if …, put KEY VALUE, get KEY, delete KEY, delete-prefix KEY, or a single else")
        }
        if isInElse { body.else.append(operation) } else { body.then.append(operation) }
    }

    private func condition(_ words: [String]) throws -> Condition {
        switch words.count {
        case 2 where words[0] == "exists" || words[0] == "missing":
            return Condition(
                key: try key(words[1]), target: "exists", op: "==", value: .boolean(words[0] == "exists"))
        case 4 where ["==", "!=", "<", ">"].contains(words[2]):
            let value: Value
            switch words[0] {
            case "value": value = .bytes(Data(words[3].utf8))
            case "version", "created", "writes":
                guard let number = UInt64(words[3]) else {
                    throw Failure(sentence: "\"\(words[3])\" is not a whole number")
                }
                value = .number(number)
            default: throw Failure(sentence: "\"\(words[0])\" is not version, created, writes or value")
            }
            return Condition(key: try key(words[1]), target: words[0], op: words[2], value: value)
        default:
            throw Failure(sentence: "expected if exists KEY, if missing KEY, or if version KEY == NUMBER")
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
