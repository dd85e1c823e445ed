/// A Swift file as the rules see it. It is scanned word by word, not parsed: a type counts as declared by an unindented
/// declaration, and as used wherever its name appears outside comments and string literals.
package struct SwiftSource {
    package struct Declaration {
        let name: String
        let line: Int
    }

    package let file: RepositoryFile
    /// The imports and the capitalized names, each with the line of its first occurrence.
    let imports: [String: Int]
    let names: [String: Int]
    /// The top-level types that other files can see.
    let declarations: [Declaration]

    package var path: String { file.path }
    var folders: [Substring] { path.split(separator: "/").dropLast() }
    /// `Type` for `Type.swift` and for each `Type+Topic.swift`.
    var subject: String { String(path.split(separator: "/").last!.prefix { $0 != "+" && $0 != "." }) }

    private static let typeKeywords: Set<Substring> = ["struct", "class", "enum", "protocol", "typealias", "actor"]

    package init(_ file: RepositoryFile) {
        self.file = file
        var imports: [String: Int] = [:]
        var names: [String: Int] = [:]
        var declarations: [Declaration] = []
        let lines = CodeScanner.code(of: file.text).split(separator: "\n", omittingEmptySubsequences: false)
        for (number, line) in zip(1..., lines) {
            let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
            if let keyword = words.firstIndex(of: "import"), keyword + 1 < words.count, line.first != " " {
                imports[String(words[keyword + 1]), default: number] = number
                continue
            }
            for word in words where word.first!.isUppercase { names[String(word)] = names[String(word)] ?? number }
            guard line.first != " ", let keyword = words.firstIndex(where: Self.typeKeywords.contains),
                keyword + 1 < words.count, !words.contains("private"), !words.contains("fileprivate")
            else { continue }
            declarations.append(Declaration(name: String(words[keyword + 1]), line: number))
        }
        self.imports = imports
        self.names = names
        self.declarations = declarations
    }
}

/// Strips comments and the text of string literals, preserving line numbers and the code inside `\(…)`.
private struct CodeScanner {
    private let source: [UInt8]
    private var position = 0
    private var code: [UInt8] = []

    static func code(of text: String) -> String {
        var scanner = CodeScanner(source: Array(text.utf8))
        scanner.scanCode(isInterpolation: false)
        return String(decoding: scanner.code, as: UTF8.self)
    }

    private init(source: [UInt8]) { self.source = source }

    private func isAt(_ text: String) -> Bool { source[position...].starts(with: text.utf8) }

    private mutating func scanCode(isInterpolation: Bool) {
        var depth = 0
        while position < source.count {
            let byte = source[position]
            switch byte {
            case UInt8(ascii: "/") where isAt("//"):
                position = source[position...].firstIndex(of: UInt8(ascii: "\n")) ?? source.count
                continue
            case UInt8(ascii: "\""):
                scanText(hashes: 0)
                continue
            case UInt8(ascii: "#"):
                let hashes = source[position...].prefix { $0 == byte }.count
                if position + hashes < source.count, source[position + hashes] == UInt8(ascii: "\"") {
                    position += hashes
                    scanText(hashes: hashes)
                    continue
                }
            case UInt8(ascii: "("): depth += 1
            case UInt8(ascii: ")"):
                depth -= 1
                if isInterpolation, depth == 0 { return }
            default: break
            }
            code.append(byte)
            position += 1
        }
    }

    /// Scans from the opening quotation mark to just past the closing one.
    private mutating func scanText(hashes: Int) {
        let quotes = isAt("\"\"\"") ? "\"\"\"" : "\""
        let end = quotes + String(repeating: "#", count: hashes)
        let escape = "\\" + String(repeating: "#", count: hashes)
        position += quotes.utf8.count
        while position < source.count, !isAt(end) {
            if isAt(escape) {
                position += escape.utf8.count
                if position < source.count, source[position] == UInt8(ascii: "(") {
                    code.append(UInt8(ascii: " "))
                    scanCode(isInterpolation: true)
                }
            }
            guard position < source.count else { return }
            if source[position] == UInt8(ascii: "\n") {
                code.append(source[position])
                // An unterminated single-line literal is really part of a regular expression.
                if quotes.utf8.count == 1 {
                    position += 1
                    return
                }
            }
            position += 1
        }
        position = min(position + end.utf8.count, source.count)
    }
}
