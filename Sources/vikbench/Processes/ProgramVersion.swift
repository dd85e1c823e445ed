import FoundationEssentials
import Glibc
import NIOCore
import VikDB

/// The version that a `vikdb` executable reports.
enum ProgramVersion {
    private static let pollInterval: TimeAmount = .milliseconds(2)
    private static let maximumPolls = 1_000

    /// Nil if the executable is missing or does not respond promptly.
    static func text(of program: String, _ programs: ChildPrograms, in directory: String) -> String? {
        let output = "\(directory)/version"
        guard access(program, X_OK) == 0, let child = try? programs.start(program, ["-version"], log: output) else {
            return nil
        }
        for _ in 0..<maximumPolls where !programs.hasEnded(child) { sleepThread(for: pollInterval) }
        programs.kill(child)
        let text = try? String(contentsOf: URL(filePath: output), encoding: .utf8)
        return text?.split(separator: "\n").first.map(String.init)
    }
}
