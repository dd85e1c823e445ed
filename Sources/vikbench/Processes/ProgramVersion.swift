import FoundationEssentials
import Glibc

/// The version that a `vikdb` executable reports.
enum ProgramVersion {
    private static let pollMicroseconds: UInt32 = 2_000
    private static let maximumPolls = 1_000

    /// Nil if the executable is missing or does not respond promptly.
    static func text(of program: String, _ programs: ChildPrograms, in directory: String) -> String? {
        let output = "\(directory)/version"
        guard access(program, X_OK) == 0, let child = try? programs.start(program, ["-version"], log: output) else {
            return nil
        }
        for _ in 0..<maximumPolls where !programs.hasEnded(child) { usleep(pollMicroseconds) }
        programs.kill(child)
        let text = try? String(contentsOf: URL(filePath: output), encoding: .utf8)
        return text?.split(separator: "\n").first.map(String.init)
    }
}
