/// Splits a line of a ``TransactionScript`` at its spaces.
///
/// A word that begins with a double quote ends at the closing one, loses both, and may use the escapes `\n`, `\t`,
/// `\"`, `\\` and `\u{…}` (a hexadecimal code point). Any other word is taken exactly as typed, so compact JSON needs
/// no escapes. Spaces between its quotes are part of it. It must not begin with a single quote, which only looks like
/// quoting.
package enum ScriptWords {
    private typealias Scalars = Substring.UnicodeScalarView

    private static let escapes: [Unicode.Scalar: Unicode.Scalar] = ["n": "\n", "t": "\t", "\"": "\"", "\\": "\\"]
    private static let unclosed = TransactionScript.Failure(sentence: "a quote is not closed")

    package static func split(_ line: Substring) throws(TransactionScript.Failure) -> [String] {
        var words = [String]()
        var rest = line.unicodeScalars.drop(while: isSpace)
        while let first = rest.first {
            guard first != "'" else {
                throw TransactionScript.Failure(
                    sentence: #"single quotes do not quote: write "text", or "'text'" if they are part of it"#)
            }
            words.append(first == "\"" ? try quotedWord(&rest) : try bareWord(&rest))
            rest = rest.drop(while: isSpace)
        }
        return words
    }

    private static func isSpace(_ scalar: Unicode.Scalar) -> Bool { scalar == " " || scalar == "\t" }

    /// Removes a word that does not begin with a quote from `rest`, and returns it as typed.
    private static func bareWord(_ rest: inout Scalars) throws(TransactionScript.Failure) -> String {
        var word = ""
        var isQuoted = false
        var isEscaped = false
        while let scalar = rest.first, isQuoted || !isSpace(scalar) {
            if scalar == "\"", !isEscaped { isQuoted.toggle() }
            isEscaped = isQuoted && !isEscaped && scalar == "\\"
            word.unicodeScalars.append(rest.removeFirst())
        }
        guard !isQuoted else { throw unclosed }
        return word
    }

    /// Removes a word that begins with a quote from `rest`, and returns it without its quotes and escapes.
    private static func quotedWord(_ rest: inout Scalars) throws(TransactionScript.Failure) -> String {
        var word = ""
        rest.removeFirst()
        while let scalar = rest.popFirst() {
            guard scalar == "\"" else {
                word.unicodeScalars.append(scalar == "\\" ? try unescaped(&rest) : scalar)
                continue
            }
            if let following = rest.first, !isSpace(following) {
                throw TransactionScript.Failure(
                    sentence: #"text follows a closing quote; write a quote within quotes as \""#)
            }
            return word
        }
        throw unclosed
    }

    /// - Parameter rest: the text after a backslash, escaped as by vikdb scan.
    private static func unescaped(_ rest: inout Scalars) throws(TransactionScript.Failure) -> Unicode.Scalar {
        let next = rest.popFirst()
        if let meant = next.flatMap({ escapes[$0] }) { return meant }
        if next == "u", rest.popFirst() == "{" {
            var digits = ""
            while let digit = rest.popFirst(), digit != "}" { digits.unicodeScalars.append(digit) }
            if let scalar = UInt32(digits, radix: 16).flatMap(Unicode.Scalar.init) { return scalar }
        }
        throw TransactionScript.Failure(sentence: "expected n, t, u{…}, a quote or a backslash after a backslash")
    }
}
