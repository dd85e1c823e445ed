import VikWire

/// What each member announced in its last handshake: name, API address and features.
///
/// A class because several parts of the shell share it. Confined to the node's loop.
final class MemberDirectory {
    private let own: MemberIdentity
    private var hellos: [MemberID: Hello] = [:]
    /// The highest level that each member's current process supports and allows.
    private var levels: [MemberID: Level] = [:]
    /// The highest cluster level that any member has reported.
    private(set) var clusterLevel = Level.first
    /// Whether this node or any member that it has met has a root token.
    private(set) var hasRootToken: Bool

    init(_ own: MemberIdentity) {
        self.own = own
        hasRootToken = own.hasRootToken
    }

    subscript(member: MemberID) -> Hello? { hellos[member] }

    /// - Returns: the name of another node that announces the same API address, unless `hello` only repeats what was
    ///   known. Clients are redirected to the leader's address, and a shared one leads half of them to the wrong node.
    func record(_ hello: Hello, in configuration: Configuration?) -> String? {
        noteVersion(hello)
        if hello.understands(.rootToken) { hasRootToken = true }
        let before = hellos.updateValue(hello, forKey: hello.member)
        guard before?.apiAddress != hello.apiAddress else { return nil }
        if hello.apiAddress == own.apiAddress.authority { return own.nodeName }
        // A new machine may have the address of the removed one that it replaces.
        let current = hellos.values.filter { configuration == nil || configuration?.member($0.member) != nil }
        return current.first { $0.member != hello.member && $0.apiAddress == hello.apiAddress }?.nodeName
    }

    /// Records the versions from an inbound or outbound handshake. A member may have restarted with an older build.
    func noteVersion(_ hello: Hello) {
        levels[hello.member] = Level(ofVersion: hello.maxVersion)
        clusterLevel = max(clusterLevel, Level(ofVersion: hello.minVersion))
    }

    /// The member may come back with another build.
    func forgetVersion(of member: MemberID) {
        levels[member] = nil
    }

    func nodeName(of member: MemberID) -> String {
        if member == own.id { return own.nodeName }
        return hellos[member]?.nodeName ?? "\(member)"
    }

    func apiAddress(of member: MemberID) -> APIAddress? {
        member == own.id ? own.apiAddress : hellos[member]?.api
    }

    /// The highest level that all `members` allow; nil if any of them has not reported its level yet.
    func commonLevel(of members: [Member]) -> Level? {
        var common = Level.newest
        for member in members where member.id != own.id {
            guard let level = levels[member.id] else { return nil }
            common = min(common, level)
        }
        return common
    }
}
