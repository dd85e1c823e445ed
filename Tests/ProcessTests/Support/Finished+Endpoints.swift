import VikTestSupport

extension Finished {
    /// Runs a command of `vikdb` with these nodes as its endpoints.
    init(_ arguments: [String], at nodes: [NodeProcess]) throws {
        let endpoints = nodes.map { "\($0.host):\($0.apiPort)" }.joined(separator: ",")
        try self.init(Program.vikdb, arguments + ["-endpoints", endpoints])
    }

    /// Repeats a command until its standard error is exactly `errors`.
    @discardableResult
    static func wait(
        for errors: String, from arguments: [String], at nodes: [NodeProcess], within seconds: Double = hangTimeout
    ) throws -> Finished {
        var last = ""
        return try poll(within: seconds, everyMilliseconds: 250, for: "“\(errors)” instead of “\(last)”") {
            let run = try Finished(arguments, at: nodes)
            last = run.errors
            return last == errors ? run : nil
        }
    }
}
