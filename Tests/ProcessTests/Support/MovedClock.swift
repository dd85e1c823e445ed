import Glibc
import VikTestSupport

/// A wall clock that a test can set, for the programs that it starts with ``environment``.
final class MovedClock: Sendable {
    private let library: PreloadedLibrary
    private let directory = TemporaryDirectory()

    init() throws {
        library = try PreloadedLibrary("moved-clock.c")
        set(offset: 0)
    }

    private var path: String { directory.path + "/offset" }

    /// Shell assignments.
    var environment: String { "LD_PRELOAD=\(library.path) VIK_MOVED_CLOCK=\(path)" }

    /// The programs have mapped the file, so it is overwritten in place.
    func set(offset seconds: Int) {
        let descriptor = open(path, O_WRONLY | O_CREAT, 0o600)
        defer { close(descriptor) }
        let text = String(seconds)
        let padded = String(repeating: " ", count: 16 - text.utf8.count) + text
        precondition(pwrite(descriptor, padded, 16, 0) == 16, "cannot set the clock")
    }
}
