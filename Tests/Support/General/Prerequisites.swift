import Glibc
import Synchronization
import Testing

/// A program or a feature of the system that a test uses, and that a machine may lack.
package enum Prerequisite: String, Sendable {
    // Programs, by their file names. `scripts/prerequisites.sh` has the package of each.
    case curl, filefrag, git, go, ip, javac, jq, nft, nginx, node, openssl, pkill, prometheus, python3, rclone, script
    case sshd
    case mkfsXFS = "mkfs.xfs"
    /// Namespaces for mounts and processes.
    case namespaces
    /// Network namespaces that are connected by a bridge.
    case virtualNetwork
    case packetFilter
    /// Loop devices on FUSE, and a kernel with ext4 and XFS.
    case loopDevices
    case ipv6
    case otherUsers

    /// A shell command that succeeds if the prerequisite is met. The user id proves nothing, since root in a container
    /// lacks most privileges.
    private var probe: String {
        switch self {
        case .nginx: "nginx -e stderr -v"
        case .node: "node -e fetch"
        case .sshd: "command -v ssh && test -x /usr/sbin/sshd"
        case .go: "go doc sync/atomic.Uint64"
        case .javac: "javac --release 17 -version"
        case .namespaces: "unshare --mount --pid --fork --mount-proc mount -t tmpfs none /tmp"
        case .virtualNetwork:
            """
            unshare --net --mount sh -ec 'mount -t sysfs none /sys; ip link add type bridge; ip link add type veth
                echo 2 >/proc/sys/net/ipv4/tcp_retries2'
            """
        case .packetFilter: "unshare --net nft 'table inet probe { chain input { ct state established accept; }; }'"
        case .loopDevices:
            """
            unshare --mount mount -t tmpfs none /tmp && : <>/dev/fuse && test -w "$(losetup --find)" &&
                for name in ext4 xfs; do grep -qw $name /proc/filesystems || modinfo $name || exit; done
            """
        case .ipv6: "test -e /proc/net/if_inet6"
        case .otherUsers:
            // A toolchain in a private home directory has libraries that only its owner can load.
            """
            library=$(grep -m 1 -o '/.*libswiftCore.so' /proc/$PPID/maps)
            setpriv --reuid 65534 --regid 65534 --clear-groups --bounding-set -kill test -r "$library"
            """
        default: "command -v \(rawValue)"
        }
    }

    /// What would enable the test.
    fileprivate var remedy: String {
        switch self {
        case .nginx: "nginx 1.20 or later"
        case .node: "node 18 or later"
        case .go: "Go 1.19 or later"
        case .javac: "a JDK for Java 17 or later"
        case .namespaces: "root with mount namespaces"
        case .virtualNetwork: "root with network namespaces"
        case .packetFilter: "access to nftables"
        case .loopDevices: "root with loop devices, FUSE, ext4 and XFS"
        case .ipv6: "a kernel with IPv6"
        case .otherUsers: "root that can switch users, and a Swift that they can read"
        default: rawValue
        }
    }

    private static let results = Mutex<[Prerequisite: Bool]>([:])

    fileprivate var isMet: Bool {
        Self.results.withLock { results in
            let result = results[self] ?? (system("exec </dev/null >/dev/null 2>&1; " + probe) == 0)
            results[self] = result
            return result
        }
    }
}

/// Unlike the comment of a `ConditionTrait`, its reason is computed only for the tests that are selected to run.
package struct PrerequisiteTrait: TestTrait, SuiteTrait {
    fileprivate let prerequisites: [Prerequisite]

    package var isRecursive: Bool { true }

    package func prepare(for test: Test) async throws {
        let missing = prerequisites.filter { !$0.isMet }.map(\.remedy)
        let condition = ConditionTrait.enabled(if: missing.isEmpty, "needs \(missing.joined(separator: ", "))")
        try await condition.prepare(for: test)
    }
}

extension Trait where Self == PrerequisiteTrait {
    /// Skips a suite or test if a prerequisite is missing. `make suite` installs the programs named in this call.
    package static func needs(_ prerequisites: Prerequisite...) -> Self { Self(prerequisites: prerequisites) }
}

extension Trait where Self == ConditionTrait {
    /// Skips a suite or test that is too slow in a debug build, unless `make suite` has asked for it by name.
    package static var needsReleaseBuild: Self {
        #if DEBUG
            .enabled(if: getenv("VIK_SUITE") != nil, "needs a release build: run `make test`, or `make suite NAME=…`")
        #else
            .enabled(if: true)
        #endif
    }
}
