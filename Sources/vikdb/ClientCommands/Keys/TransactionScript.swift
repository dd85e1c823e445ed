import FoundationEssentials
import VikClient
import VikCommandLine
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
/// ``ScriptWords`` splits a line into words. A line that begins with `#` is a comment. A leading byte order mark is
/// ignored.
package struct TransactionScript {
    package struct Failure: Error {
        package let sentence: String
    }

    enum Operation {
        case get(Data)
        case put(Data, value: String)
        case delete(Data)
        case deletePrefix(Data)
        case increment(Data, by: Int64)
        case touch(Data, ttl: Duration, version: UInt64?)

        func add(to operations: inout VikClient.Operations) {
            switch self {
            case .get(let key): operations.get(key)
            case .put(let key, let value): operations.put(key, value)
            case .delete(let key): operations.delete(key)
            case .deletePrefix(let prefix): operations.delete(prefix: prefix)
            case .increment(let key, let amount): operations.increment(key, by: amount)
            case .touch(let key, let ttl, let version):
                operations.touch(key, expiresAfter: ttl, version: version)
            }
        }
    }

    private(set) var conditions: [VikClient.Condition] = []
    private(set) var then: [Operation] = []
    private(set) var otherwise: [Operation] = []
    /// About lines that are valid, but probably do not do what was meant.
    private(set) var warnings: [String] = []
    private static let lineEnds: Set<Character> = ["\n", "\r\n", "\r"]
    private var lineNumber = 0
    private var isInElse = false
    private let key: (String) throws -> Data

    /// - Parameter key: decodes a key as written in the script.
    init(_ text: String, key: @escaping (String) throws -> Data) throws(Failure) {
        self.key = key
        var rest = text.drop { $0 == "\u{FEFF}" }
        while !rest.isEmpty, !isTooLong {
            let line = rest.prefix { !Self.lineEnds.contains($0) }
            rest = rest[line.endIndex...].dropFirst()
            lineNumber += 1
            guard !line.trimmed.hasPrefix("#") else { continue }
            do {
                let words = try ScriptWords.split(line)
                if let first = words.first { try read(first, Array(words.dropFirst())) }
            } catch {
                let sentence = (error as? Failure)?.sentence ?? (error as? CommandFailure)?.sentence ?? "\(error)"
                throw Failure(sentence: "line \(lineNumber): \(sentence)")
            }
        }
    }

    /// Whether it exceeds what any node accepts. The rest of the text is then not read.
    var isTooLong: Bool {
        let limit = WireLimits.maxOperationsPerCommand
        let total = conditions.count + then.count + otherwise.count
        return max(conditions.count, then.count, otherwise.count) > limit || total > 2 * limit
    }

    private mutating func warn(_ sentence: String) { warnings.append("line \(lineNumber): \(sentence)") }

    /// Adds the condition or operation of one line, or begins the else branch.
    ///
    /// - Parameter words: those after the verb.
    private mutating func read(_ verb: String, _ words: [String]) throws {
        let operation: Operation
        switch (verb, words.count) {
        case ("if", _) where then.isEmpty && !isInElse:
            let condition = try condition(words)
            return conditions.append(condition)
        case ("if", _): throw Failure(sentence: "conditions must come before all operations")
        case ("else", 0) where !isInElse:
            if conditions.isEmpty { warn("there is no condition, so nothing after \"else\" runs") }
            isInElse = true
            return
        case ("put", 2): operation = .put(try key(words[0]), value: words[1])
        case ("put", 3...):
            throw Failure(
                sentence:
                    #"expected put KEY VALUE; write a value with spaces in double quotes, and a quote in it as \""#)
        case ("get", 1): operation = .get(try key(words[0]))
        case ("delete", 1): operation = .delete(try key(words[0]))
        case ("delete-prefix", 1): operation = .deletePrefix(try key(words[0]))
        case ("increment", 2):
            guard let amount = Int64(words[1]) else { throw Failure(sentence: "the amount is not a whole number") }
            operation = .increment(try key(words[0]), by: amount)
        case ("touch", 3):
            let version = UInt64(words[2])
            guard version != nil || words[2] == "any" else { throw Failure(sentence: "expected a version, or any") }
            let ttl = try FlagValues.duration(FlagValues.lifetimes)(words[1])
            operation = .touch(try key(words[0]), ttl: ttl, version: version)
        default:
            throw Failure(
                sentence: "expected if …, put KEY VALUE, get KEY, delete KEY, delete-prefix KEY, increment KEY BY, "
                    + "touch KEY TTL VERSION, or a single else")
        }
        if isInElse { otherwise.append(operation) } else { then.append(operation) }
    }

    /// Parses the words after `if`.
    private mutating func condition(_ words: [String]) throws -> VikClient.Condition {
        if words.count == 2, words[0] == "exists" { return .exists(try key(words[1])) }
        if words.count == 2, words[0] == "missing" { return .absent(try key(words[1])) }
        guard words.count == 4, let comparison = VikClient.Condition.Comparison(rawValue: words[2]) else {
            throw Failure(
                sentence: "expected if exists KEY, if missing KEY, or if TARGET KEY OP VALUE with ==, !=, < or >")
        }
        func number() throws(Failure) -> UInt64 {
            guard let number = UInt64(words[3]) else {
                throw Failure(sentence: "the operand is not a whole number")
            }
            return number
        }
        if words[0] == "number" {
            guard let number = Int64(words[3]) else {
                throw Failure(sentence: "the operand is not a whole number of 64 bits")
            }
            return try .number(of: key(words[1]), comparison, number)
        }
        if words[0] == "value", [.less, .greater].contains(comparison), Double(words[3])?.isFinite == true {
            warn("\"if value\" compares bytes, so that 9 is greater than 49; \"if number\" compares numbers")
        }
        return switch words[0] {
        case "value": try .value(of: key(words[1]), comparison, words[3])
        case "version": try .version(of: key(words[1]), comparison, number())
        case "created": try .firstVersion(of: key(words[1]), comparison, number())
        case "writes": try .writeCount(of: key(words[1]), comparison, number())
        default: throw Failure(sentence: "expected version, created, writes, value or number after if")
        }
    }
}
