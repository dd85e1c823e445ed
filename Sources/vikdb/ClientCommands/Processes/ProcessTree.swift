import FoundationEssentials
import Glibc
import VikPlatform

/// The descendants of this process at one moment, as /proc shows them. This process must be a subreaper, or it would
/// lose sight of those whose parent exits.
struct ProcessTree {
    struct Member {
        let id: pid_t
        let parent: pid_t
        let group: pid_t
        let session: pid_t
        let name: String
        let state: Character

        var isZombie: Bool { state == "Z" }
        var isSuspended: Bool { state == "T" }

        /// As it does under `nohup`.
        var ignoresHangup: Bool {
            let status: Data = FileManager.default.contents(atPath: "/proc/\(id)/status") ?? Data()
            let mask: Substring? = String(decoding: status, as: UTF8.self).firstMatch(of: /\nSigIgn:\s*(\w+)/)?.1
            return mask.flatMap { UInt128($0, radix: 16) }.map { $0 >> (SIGHUP - 1) & 1 == 1 } ?? false
        }

        fileprivate init?(id: pid_t) {
            guard let line = FileManager.default.contents(atPath: "/proc/\(id)/stat"),
                let start = line.firstIndex(of: UInt8(ascii: "(")), let end = line.lastIndex(of: UInt8(ascii: ")")),
                start < end
            else { return nil }
            let fields = String(decoding: line[(end + 1)...], as: UTF8.self).split(separator: " ", maxSplits: 4)
            guard fields.count > 4, let state = fields[0].first, let parent = pid_t(fields[1]),
                let group = pid_t(fields[2]), let session = pid_t(fields[3])
            else { return nil }
            self.id = id
            self.parent = parent
            self.group = group
            self.session = session
            self.state = state
            name = String(decoding: line[(start + 1)..<end], as: UTF8.self)
        }
    }

    /// Whether /proc shows this process's own PID namespace. The numbers of another would name unrelated processes.
    static var isVisible: Bool {
        (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self")) == "\(getpid())"
    }

    private static let maxKillTime = Duration.seconds(10)
    /// A process that this one may not stop could keep starting others.
    private static let maxScans = 16

    /// Parents come before their children.
    let members: [Member]

    /// - Parameter isIncluded: chooses among the children of this process. Their descendants go with them.
    init(children isIncluded: (pid_t) -> Bool = { _ in true }) {
        let names = Self.isVisible ? (try? FileManager.default.contentsOfDirectory(atPath: "/proc")) ?? [] : []
        var children = Dictionary(grouping: names.compactMap { pid_t($0).flatMap(Member.init) }, by: \.parent)
        var members = (children.removeValue(forKey: getpid()) ?? []).filter { isIncluded($0.id) }
        var next = 0
        while next < members.count {
            members += children.removeValue(forKey: members[next].id) ?? []
            next += 1
        }
        self.members = members
    }

    /// Signals a child and its descendants, except those whose parent has exited. They are stopped first, so that none
    /// starts another process unnoticed, or exits and hides its children.
    static func signal(_ number: Int32, toTreeOf child: pid_t) {
        var stopped: Set<pid_t> = []
        var found: Set<pid_t> = [child]
        for _ in 0..<maxScans where !found.isEmpty {
            for process in found { kill(process, SIGSTOP) }
            stopped.formUnion(found)
            found = Set(ProcessTree { $0 == child }.members.map(\.id)).subtracting(stopped)
        }
        for process in stopped.union(found) { kill(process, number) }
        for process in stopped { kill(process, SIGCONT) }
    }

    /// Kills descendants until none is left, including those that are born meanwhile.
    ///
    /// - Returns: those that this process may not signal, as under sudo, and those stuck in the kernel, as on a hung
    ///   file system.
    static func killAll(children isIncluded: (pid_t) -> Bool = { _ in true }) -> [Member] {
        let start = ContinuousClock.now
        // A process that forks and exits during a scan can be missed by it, so one clean scan proves nothing.
        var cleanScans = 0
        while true {
            var running: [Member] = []
            var hasKilled: Bool = false
            for member in ProcessTree(children: isIncluded).members {
                // A zombie may still have running threads.
                let isDenied = kill(member.id, SIGKILL) != 0 && errno == EPERM
                if member.isZombie { continue }
                running.append(member)
                hasKilled = hasKilled || !isDenied
            }
            cleanScans = hasKilled ? 0 : cleanScans + 1
            let time = ContinuousClock.now - start
            if cleanScans == 2 || time > maxKillTime { return running }
            usleep(time < .seconds(1) ? 1_000 : 100_000)
        }
    }
}

extension [ProcessTree.Member] {
    /// For a message, such as "process 812 (sudo)".
    var text: String {
        let shown = prefix(5).map { "\($0.id) (\(LogText.escaped($0.name)))" }.joined(separator: ", ")
        return (count == 1 ? "process " : "processes ") + shown + (count > 5 ? " and \(count - 5) more" : "")
    }
}
