import FoundationEssentials
import Glibc

/// Finds out whether only the user's decision, such as a published port, lets other machines reach this process
/// (invariant 58).
package enum Container {
    /// Docker and Podman create these files.
    private static let marks: [String] = ["/.dockerenv", "/run/.containerenv"]
    /// Toolbx and Flatpak share the host's network, even if that shows no device, as with only a VPN.
    private static let desktopMarks: [String] = ["/run/.toolboxenv", "/.flatpak-info"]

    /// - Parameters:
    ///   - root: where the file system begins.
    ///   - isDeclared: whether the variable `container` is set, by systemd's convention or by VikDB's image.
    package static func hasOwnNetwork(root: String = "", isDeclared: Bool = getenv("container") != nil) -> Bool {
        func exists(_ path: String) -> Bool { FileManager.default.fileExists(atPath: root + path) }
        guard isDeclared || marks.contains(where: exists), !desktopMarks.contains(where: exists),
            let interfaces = try? FileManager.default.contentsOfDirectory(atPath: root + "/sys/class/net")
        else { return false }
        // The interfaces of a container's own network are virtual.
        return !interfaces.contains { exists("/sys/class/net/\($0)/device") }
    }
}
