import Foundation
import VikTestSupport

/// Builds a C file in this directory into an `LD_PRELOAD` library, using the compiler that Swift already requires.
final class PreloadedLibrary: Sendable {
    private let directory = TemporaryDirectory()
    var path: String { directory.path + "/preloaded.so" }

    init(_ name: String) throws {
        let source = URL(filePath: #filePath).deletingLastPathComponent().appending(path: name).path
        var errors = ""
        for compiler in ["clang", "cc"] {
            let run = try Finished("/usr/bin/env", [compiler, "-shared", "-fPIC", "-o", path, source, "-ldl"])
            if run.exit == .code(0) { return }
            errors += run.errors
        }
        throw TimedOut(description: "neither clang nor cc compiles \(source): \(errors)")
    }
}

/// Programs whose system calls fail as they do on other file systems.
///
/// Rules select the calls: `posix_fallocate=EOPNOTSUPP pwrite@.log=ENOSPC` makes preallocation unsupported, and fails
/// writes to paths containing `.log`. See failing-calls.c for the supported calls and errors.
final class FailingCalls: Sendable {
    private let library: PreloadedLibrary
    /// The rules that apply for the whole run.
    private let always: String

    init(always: String = "") throws {
        library = try PreloadedLibrary("failing-calls.c")
        self.always = always
    }

    /// The command prefix for the node in `directory`, or for any other program.
    func prefix(_ directory: String) -> [String] {
        [
            "/usr/bin/env", "LD_PRELOAD=\(library.path)", "VIK_FAILING_CALLS=\(always)",
            "VIK_FAILING_CALLS_FILE=\(Self.file(directory))",
        ]
    }

    /// Makes more calls fail, until ``end(at:)``.
    func begin(_ rules: String, at node: NodeProcess) {
        TextFile.write(rules, to: Self.file(node.directory))
    }

    func end(at node: NodeProcess) {
        unlink(Self.file(node.directory))
    }

    private static func file(_ directory: String) -> String { directory + "/failing-calls" }
}
