import Testing
import VikNode
import VikWire

/// `-new-addresses`, which may stay on the command line for years.
@Suite struct AddressChangesTests {
    private static func member(_ number: UInt64, at address: String) -> Member {
        Member(id: MemberID(rawValue: number), store: .zero, address: address, nodeName: "node\(number)")
    }

    private static let changes = try! AddressChanges([
        (old: HostPort.parse("a:1"), new: HostPort.parse("a2:1")),
        (old: HostPort.parse("b:1"), new: HostPort.parse("b2:1")),
    ])

    @Test func addressChangesAreAppliedOnlyOnce() {
        let old = [Self.member(1, at: "a:1"), Self.member(2, at: "B:1"), Self.member(3, at: "c:1")]
        let new = Self.changes.applied(to: old)
        #expect(new.map(\.address) == ["a2:1", "b2:1", "c:1"])
        #expect(Self.changes.applied(to: new) == new)
        // Another member gets an address that is free again.
        let later = new + [Self.member(4, at: "a:1")]
        #expect(Self.changes.applied(to: later) == later)
        // This node itself has the new address, and it is not among the peers.
        let peers = [Self.member(4, at: "a:1")]
        #expect(Self.changes.applied(to: peers, besides: try! HostPort.parse("a2:1")) == peers)
    }
}
