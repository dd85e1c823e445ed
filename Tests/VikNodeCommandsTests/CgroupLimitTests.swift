import Testing
import VikNodeCommands

@Suite struct CgroupLimitTests {
    private func limit(_ groups: String, _ files: [String: String]) -> Int? {
        CgroupLimit.memory { $0 == "/proc/self/cgroup" ? groups : files[$0.replacing("/sys/fs/cgroup/", with: "")] }
    }

    @Test func lowestLimitOfTheGroupAndItsAncestorsApplies() {
        let files = ["a/memory.max": "500\n", "a/b/memory.max": "max\n", "a/b/c/memory.max": "900\n"]
        #expect(limit("0::/a/b/c\n", files) == 500)
        #expect(limit("0::/other\n", files) == nil)
    }

    @Test func containerFindsItsLimitAtTheRoot() {
        #expect(limit("0::/\n", ["memory.max": "700\n"]) == 700)
        #expect(limit("5:cpu:/x\n4:memory:/docker/1\n", ["memory/memory.limit_in_bytes": "800\n"]) == 800)
    }
}
