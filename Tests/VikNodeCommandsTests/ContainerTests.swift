import FoundationEssentials
import Testing
import VikNodeCommands
import VikTestSupport

/// Invariant 58.
@Suite struct ContainerTests {
    private static let virtual = "/sys/class/net/eth0"

    @Test(arguments: [
        (["/.dockerenv", virtual], true), (["/run/.containerenv", virtual], true), ([virtual], false),
        (["/.dockerenv", virtual, "/sys/class/net/wlan0/device"], false), (["/.dockerenv"], false),
        (["/run/.containerenv", "/run/.toolboxenv", virtual], false),
        (["/.dockerenv", "/.flatpak-info", virtual], false),
    ])
    func onlyAContainerWithItsOwnNetworkCounts(paths: [String], counts: Bool) throws {
        let root = TemporaryDirectory()
        for path in paths {
            try FileManager.default.createDirectory(atPath: root.path + path, withIntermediateDirectories: true)
        }
        #expect(Container.hasOwnNetwork(root: root.path, isDeclared: false) == counts)
    }
}
