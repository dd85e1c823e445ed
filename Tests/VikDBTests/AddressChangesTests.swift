import Foundation
import Testing
import VikNode
import VikTestSupport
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

    @Test func changeThatIsMadeHasNoFurtherEffectUntilItIsLeftOut() throws {
        var changes = Self.changes
        changes.noteCommitted(["a2:1", "b:1"], at: 7)
        let members = [Self.member(1, at: "a:1"), Self.member(2, at: "b:1")]
        for changes in [changes, Self.changes.resumed(from: changes.record)] {
            #expect(changes.inEffect(at: 6).applied(to: members).map(\.address) == ["a2:1", "b2:1"])
            #expect(changes.inEffect(at: 7).applied(to: members).map(\.address) == ["a:1", "b2:1"])
        }
        #expect(AddressChanges().resumed(from: changes.record).record.isEmpty)
        let stored = try String(contentsOf: Fixtures.folder("used-addresses-1/used-addresses"), encoding: .utf8)
        #expect(Self.changes.resumed(from: stored) == changes)
    }
}
