import Glibc
import Logging
import VikDB

/// Why a command failed, in one sentence.
struct CommandFailure: Error {
    let sentence: String
    /// The exit status. Commands that work on files use 1 for a problem with the data, and 2 if they could not start.
    let status: Int32

    init(_ sentence: String, status: Int32 = 1) {
        self.sentence = sentence
        self.status = status
    }

    /// Runs a command and prints its error, if any.
    ///
    /// - Returns: The exit status.
    static func report(as name: String, _ body: () throws(CommandFailure) -> Void) -> Int32 {
        do throws(CommandFailure) {
            try body()
            return report(nil, as: name)
        } catch {
            return report(error, as: name)
        }
    }

    /// Prints how a command ended.
    ///
    /// - Returns: The exit status.
    static func report(_ failure: CommandFailure?, as name: String) -> Int32 {
        StandardError.writeProgress("")
        if let sentence = failure?.sentence, !sentence.isEmpty {
            StandardError.write(line: "vikdb \(name): \(LogText.escaped(sentence))", level: .error)
        }
        return failure?.status ?? 0
    }
}
