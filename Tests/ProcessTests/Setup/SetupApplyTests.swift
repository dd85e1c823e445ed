import Testing
import VikTestSupport

extension ProcessTests {
    /// `vikdb setup apply` and `rotate`, through a real sshd on each machine.
    @Suite(.needs(.curl, .ip, .sshd, .virtualNetwork, .namespaces, .otherUsers))
    struct SetupApplyTests {
        private static let apply = "PATH=$PWD/bin:$PATH vikdb setup apply prod -timeout 200s"
        private static let rotate = "PATH=$PWD/bin:$PATH vikdb setup rotate prod -timeout 200s"

        private static func create(_ machines: InstalledMachines, count: Int = 3) throws {
            let hosts = (0..<count).map(machines.network.address).joined(separator: " ")
            #expect(try machines.succeed("vikdb setup create prod \(hosts)").output.contains("vikdb setup apply prod"))
        }

        private static func status(withRootTokenOf machine: String, at number: Int, _ machines: InstalledMachines)
            throws
            -> String
        {
            let url = "https://\(machines.network.address(number)):8080/auth/self"
            let header = #""Authorization: Bearer $(cat \#(machine)/root.token)""#
            return try machines.succeed("curl -so /dev/null -w '%{http_code}' --cacert prod/ca.pem -H \(header) \(url)")
                .output
        }

        @Test func everyChangeTakesOneCommandAndFailsNoWrite() throws {
            let machines = try InstalledMachines(5)
            defer { extendLifetime(machines) }
            for number in 0..<5 { try machines.boot(number) }
            try Self.create(machines)
            try machines.succeed(Self.apply)
            let load = try machines.shell.start(
                "load",
                """
                for round in $(seq 5000); do
                    . prod/admin.env
                    vikdb increment counter -timeout 60s || exit
                    [ -e stop ] && exit 0
                    sleep 0.2
                done
                exit 1
                """)
            defer { load.kill() }

            try machines.succeed("vikdb setup add prod \(machines.network.address(3)) -replace node2")
            #expect(try machines.succeed(Self.apply).output.contains("All nodes have the new cluster secret"))
            #expect(try Self.status(withRootTokenOf: "machine1/etc/vikdb", at: 0, machines) == "401")
            #expect(try Self.status(withRootTokenOf: "prod", at: 3, machines) == "200")
            try machines.succeed(
                """
                for number in 0 2 3; do cmp machine$number/etc/vikdb/cluster.secret prod/cluster.secret; done
                if grep -qFf machine1/etc/vikdb/cluster.secret prod/cluster.secret; then exit 1; fi
                """)

            // The disks of the third machine go into the fifth.
            try machines.succeed("vikdb setup move prod node3 \(machines.network.address(4))")
            machines.shutDown(2)
            try machines.succeed("cp -a machine2/etc/vikdb/. machine4/etc/vikdb; cp -a machine2/lib/. machine4/lib")
            #expect(try machines.succeed(Self.apply).output.contains("Moved node3"))

            machines.shutDown(3)
            try machines.succeed("rm -r machine3/etc/vikdb/* machine3/lib/vikdb/*; vikdb setup renew prod -days 100")
            try machines.boot(3)
            let renewal = try machines.succeed(Self.apply).output
            #expect(renewal.contains("Renewed the certificate of node1") && renewal.contains("Installed node4"))

            try machines.succeed("touch stop")
            #expect(try load.wait() == .code(0), "\(load.errors)")
            let counts = load.output.split(separator: "\n").map { Int($0) }
            #expect(counts == counts.indices.map { $0 + 1 })
            #expect(try machines.succeed("cat machine[0-4]/run/systemctl.log | grep -c restart").output == "1\n")
        }

        @Test func credentialsThatWereEditedFailUntilTheyAreRotated() throws {
            let machines = try InstalledMachines(1)
            defer { extendLifetime(machines) }
            try machines.boot(0)
            try Self.create(machines, count: 1)
            try machines.succeed(
                """
                \(Self.apply)
                cp -r prod leaked
                echo "root.$(vikdb secret)" > prod/root.token
                vikdb secret > prod/cluster.secret
                vikdb setup renew prod
                """)
            let install = "\(try machines.sudo(0)) vikdb setup install"
            for command in [install + " prod/node1.bundle", "vikdb setup finish prod", Self.apply] {
                let run = try machines.shell.run(command)
                #expect(run.exit == .code(1) && run.errors.contains("vikdb setup rotate"), "\(command): \(run.errors)")
            }
            try machines.succeed(Self.rotate + "; vikdb setup finish prod")
            #expect(try machines.shell.run(install + " leaked/node1.bundle").exit == .code(1))
            #expect(try Self.status(withRootTokenOf: "leaked", at: 0, machines) == "401")
            try machines.succeed("cmp machine0/etc/vikdb/root.token prod/root.token; test ! -e prod/former-root.token")
        }

        @Test func eachMachineThatFailsIsNamedWithItsRemedy() throws {
            let machines = try InstalledMachines(3)
            defer { extendLifetime(machines) }
            try machines.boot(1, hasPackage: false)
            try machines.boot(2)
            try Self.create(machines)
            try machines.succeed(
                """
                cd machine2/bin
                printf '#!/bin/sh\\necho 1000\\n' > id
                printf '#!/bin/sh\\necho "sudo: a password is required" >&2; exit 1\\n' > sudo
                chmod +x id sudo
                """)
            let run = try machines.shell.run(Self.apply)
            #expect(run.exit == .code(1))
            for (number, text) in ["cannot reach ", "VikDB is not installed on ", "sudo fails on "].enumerated() {
                #expect(run.errors.contains(text + machines.network.address(number)), "\(run.errors)")
            }
        }
    }
}
