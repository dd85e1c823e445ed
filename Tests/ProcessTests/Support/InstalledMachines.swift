import Glibc
import Testing
import VikTestSupport

/// Machines on which the Debian package has just been installed. Each has its own network, `/etc` and `/var/lib`. Its
/// `systemctl` only records its arguments, and ``start(_:)`` runs the node as the service would.
final class InstalledMachines {
    let network: NetworkNamespaces
    /// The operator's own machine.
    let shell = CommandShell()
    private var nodes: [Int: ChildProcess] = [:]

    private static let serviceID = 60_000

    init(_ count: Int) throws {
        network = try NetworkNamespaces(count)
        let id = Self.serviceID
        for number in 0..<count {
            try succeed(
                """
                mkdir machine\(number); cd machine\(number)
                mkdir -p etc/vikdb lib/vikdb run/systemd/system bin
                chmod -R 755 .
                cp /etc/ld.so.cache etc/
                echo '127.0.0.1 localhost' > etc/hosts
                printf 'root:x:0:0::/:/bin/sh\\nvikdb:x:\(id):\(id)::/:/bin/false\\n' > etc/passwd
                printf 'root:x:0:\\nvikdb:x:\(id):\\n' > etc/group
                cp \(Repository.root.shellQuoted)/deploy/service/vikdb.conf etc/vikdb/
                vikdb secret > etc/vikdb/cluster.secret
                chown \(id):\(id) lib/vikdb
                printf '#!/bin/sh\\necho "$*" >> /run/systemctl.log\\n' > bin/systemctl
                chmod +x bin/systemctl
                """)
        }
    }

    deinit {
        for node in nodes.values { node.kill() }
    }

    /// Runs a script on the operator's machine.
    @discardableResult
    func succeed(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) throws -> Finished {
        let run = try shell.run("set -e; " + script)
        try #require(run.exit == .code(0), "\(script): \(run.errors)", sourceLocation: sourceLocation)
        return run
    }

    /// The words that run a command as root on a machine, as `ssh HOST sudo` would.
    func sudo(_ number: Int) throws -> String {
        let root = shell.path("machine\(number)")
        let mounts =
            "mount --bind \(root)/etc /etc && mount --bind \(root)/lib /var/lib && mount --bind \(root)/run /run"
        let namespace = try network.prefix(number).joined(separator: " ")
        let environment = "env -u VIKDB_ENDPOINTS PATH=\(root)/bin:\"$PATH\":/usr/sbin"
        return "\(namespace) \(environment) sh -c '\(mounts) && exec \"$@\"' sh"
    }

    /// The words that run a command as the service's user. The build may be in a private directory, so that user may
    /// read everything.
    private static let serviceUser =
        "setpriv --reuid vikdb --regid vikdb --clear-groups --inh-caps +dac_read_search --ambient-caps +dac_read_search"

    func start(_ number: Int) throws {
        nodes[number] = try shell.start(
            "machine\(number)", "exec \(try sudo(number)) \(Self.serviceUser) vikdb -config /etc/vikdb/vikdb.conf")
    }

    /// Runs sshd on a machine, and a service manager that starts and restarts the node when `systemctl` is asked to.
    /// The operator's `bin/ssh` has a configuration that knows the machine, and logs in as root.
    func boot(_ number: Int, hasPackage: Bool = true) throws {
        let root = shell.path("machine\(number)")
        let host = network.address(number)
        try succeed("mkdir -p bin")
        // If a stall freezes sshd before the login, its sandbox kills it for the system call that resumes the wait.
        TextFile.write(
            """
            #!/bin/sh
            errors=\(shell.path("ssh-errors")).$$
            for attempt in 1 2 3; do
                /usr/bin/ssh -F \(shell.path("ssh_config")) "$@" 2> "$errors"
                status=$?
                grep -qE '^Connection (reset|closed) by' "$errors" || break
            done
            cat "$errors" >&2
            exit $status
            """, to: shell.path("bin/ssh"))
        try succeed(
            """
            mkdir -p -m 755 machine\(number)/run/sshd
            [ -e key ] || ssh-keygen -q -t ed25519 -N '' -f key
            echo "\(host) $(cat key.pub)" >> known_hosts
            printf 'User root\\nIdentityFile %s/key\\nUserKnownHostsFile %s/known_hosts\\n' "$PWD" "$PWD" > ssh_config
            chmod +x bin/ssh
            grep -q sshd \(root)/etc/passwd || echo 'sshd:x:1:1::/:/bin/false' >> \(root)/etc/passwd
            echo 'case $1 in *start) touch /run/start; esac' >> \(root)/bin/systemctl
            \(hasPackage ? "ln -sf \"$(command -v vikdb)\" \(root)/bin" : "")
            """)
        TextFile.write(
            """
            /usr/sbin/sshd -f /dev/null -h \(shell.path("key")) -o AuthorizedKeysFile=\(shell.path("key.pub")) \\
                -o StrictModes=no -o 'SetEnv PATH=\(root)/bin:/usr/bin:/bin'
            while sleep 0.1; do
                rm /run/start 2> /dev/null || continue
                [ -z "$node" ] || { kill "$node"; wait "$node"; }
                \(Self.serviceUser) vikdb -config /etc/vikdb/vikdb.conf &
                node=$!
            done
            """, to: root + "/init")
        // Everything on the machine ends with the first process of its namespace.
        nodes[number] = try shell.start(
            "machine\(number)",
            "exec \(try sudo(number)) unshare --pid --fork --kill-child --mount-proc sh \(root)/init")
        try poll(for: "sshd on machine \(number): \(nodes[number]?.errors ?? "")") {
            try shell.run("bin/ssh \(host) true").exit == .code(0) ? () : nil
        }
    }

    func shutDown(_ number: Int) { nodes.removeValue(forKey: number)?.kill() }

    func node(_ number: Int) -> ChildProcess? { nodes[number] }

    /// Replaces the machine's firewall. The default is one that drops new connections unless a rule accepts them.
    func setFirewall(_ number: Int, rules: [String], dropsByDefault: Bool = true) throws {
        let policy = dropsByDefault ? "policy drop; iif lo accept; ct state established,related accept" : ""
        let table = """
            flush ruleset
            table inet filter {
                chain input {
                    type filter hook input priority 0; \(policy)
                    \(rules.joined(separator: "\n"))
                }
            }

            """
        TextFile.write(table, to: shell.path("rules"))
        try succeed("\(try sudo(number)) nft -f ./rules")
    }
}
