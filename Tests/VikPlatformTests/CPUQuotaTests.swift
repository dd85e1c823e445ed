import Testing
import VikPlatform

@Suite struct CPUQuotaTests {
    private func quota(_ groups: String, _ files: [String: String]) -> Int? {
        cpuQuota { $0 == "/proc/self/cgroup" ? groups : files[String($0.trimmingPrefix("/sys/fs/cgroup/"))] }
    }

    @Test func lowestQuotaOfTheGroupAndItsAncestorsApplies() {
        let groups = "0::/system.slice/vikdb.service\n"
        var files = ["system.slice/vikdb.service/cpu.max": "250000 100000\n", "system.slice/cpu.max": "max 100000\n"]
        #expect(quota(groups, files) == 3)
        files["system.slice/cpu.max"] = "50000 100000\n"
        #expect(quota(groups, files) == 1)
    }

    @Test func version1UsesTheHierarchyOfTheCPUController() {
        let files = [
            "cpu,cpuacct/a/cpu.cfs_quota_us": "200000\n", "cpu,cpuacct/a/cpu.cfs_period_us": "100000\n",
            "cpu,cpuacct/cpu.cfs_quota_us": "-1\n", "cpu,cpuacct/cpu.cfs_period_us": "100000\n",
        ]
        #expect(quota("5:cpuset:/b\n4:cpu,cpuacct:/a\n", files) == 2)
    }

    @Test(arguments: ["max 100000", "", "0 0", "1 2 3"]) func unlimitedOrMalformedQuotaIsIgnored(text: String) {
        #expect(quota("0::/a\n", ["a/cpu.max": text]) == nil)
    }
}
