import ArgumentParser

/// The two ways to ask for JSON from a command whose only other output is text.
struct JSONFlags: ParsableArguments {
    @Option(name: .both("output"), help: .value("text|json", "Output format."))
    private var output: HistoryFlags.Format = .text

    @Flag(name: .both("json"), help: "The same as -output json.")
    private var json: Bool = false

    var isJSON: Bool { json || output == .json }
}
