import ArgumentParser
import FoundationEssentials
import VikCommandLine

/// The two ways to ask for JSON from a command whose only other output is text.
package struct JSONFlags: ParsableArguments {
    @Option(name: .both("output"), help: .value("text|json", "Output format."))
    private var output: HistoryFlags.Format = .text

    @Flag(name: .both("json"), help: "The same as -output json.")
    private var json: Bool = false

    package init() {}

    package var isJSON: Bool { json || output == .json }
}

extension Encodable {
    func jsonLine() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.keyEncodingStrategy = .convertToSnakeCase
        return String(decoding: try encoder.encode(self), as: UTF8.self)
    }
}
