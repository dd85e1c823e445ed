import Glibc
import VikTestSupport

/// Nodes whose disk can be made slow: they are started with a library that holds up fdatasync.
final class SlowDisk: Sendable {
    private let library: PreloadedLibrary

    init() throws {
        library = try PreloadedLibrary("slow-disk.c")
    }

    /// The command prefix for the node in `directory`.
    func prefix(_ directory: String) -> [String] {
        ["/usr/bin/env", "LD_PRELOAD=\(library.path)", "VIK_SLOW_DISK=\(Self.toggle(directory))"]
    }

    /// The command prefix that delays every fdatasync of a program. The delay must be less than a second.
    func prefix(delayMilliseconds: Int) -> [String] {
        ["/usr/bin/env", "LD_PRELOAD=\(library.path)", "VIK_SYNC_MILLISECONDS=\(delayMilliseconds)"]
    }

    /// Delays each subsequent fdatasync by two seconds.
    func begin(at node: NodeProcess) {
        TextFile.write("", to: Self.toggle(node.directory))
    }

    /// Blocks every fdatasync until ``end(at:)``.
    func hang(at node: NodeProcess) {
        TextFile.write("hang", to: Self.toggle(node.directory))
    }

    func end(at node: NodeProcess) {
        unlink(Self.toggle(node.directory))
    }

    private static func toggle(_ directory: String) -> String { directory + "/slow-disk" }
}
