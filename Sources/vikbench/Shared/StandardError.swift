import Glibc
import VikDB

/// A status line that replaces itself, shown only if standard error is a terminal.
package struct ProgressLine: Sendable {
    let label: String

    private static let isShown = isatty(STDERR_FILENO) == 1
    private static let clearLine = "\r\u{1B}[K"

    func show(_ text: String) {
        Self.write("\(label): \(text)")
    }

    static func write(_ text: String) {
        if isShown { writeToStandardError(clearLine + text) }
    }

    static func clear() {
        write("")
    }
}

/// Prints an error or a warning, in place of the progress line.
func printNotice(_ sentence: String) {
    ProgressLine.clear()
    writeToStandardError("vikbench: \(LogText.escaped(sentence))\n")
}

private func writeToStandardError(_ text: String) {
    var bytes = text
    // There is nowhere left to report a failure.
    bytes.withUTF8 { _ = write(STDERR_FILENO, $0.baseAddress, $0.count) }
}

/// Why a benchmark has no results, in one sentence.
struct BenchmarkError: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) {
        self.description = description
    }
}
