import Glibc
import Logging
import VikPlatform

/// Why a command failed, in one sentence.
package struct CommandFailure: Error {
    package let sentence: String
    /// The exit status. Commands that work on files use 1 for a problem with the data, and 2 if they could not start.
    package let status: Int32

    package init(_ sentence: String, status: Int32 = 1) {
        self.sentence = sentence
        self.status = status
    }

    /// Runs a command and prints its error, if any.
    ///
    /// - Returns: The exit status.
    package static func report(as name: String, _ body: () throws(CommandFailure) -> Void) -> Int32 {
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
    package static func report(_ failure: CommandFailure?, as name: String) -> Int32 {
        StandardError.clearProgress()
        if let sentence = failure?.sentence, !sentence.isEmpty {
            StandardError.write(line: "vikdb \(name): \(LogText.escaped(sentence))", level: .error)
        }
        return failure?.status ?? 0
    }
}

/// A usage error: the arguments, or the settings that stand in for them, are invalid.
package struct Misuse: Error {
    package let sentence: String

    package init(sentence: String) {
        self.sentence = sentence
    }
}
