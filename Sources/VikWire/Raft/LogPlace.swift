/// An entry's position, comparable across all logs of a cluster. Of two logs, the one that ends at the later position
/// is more up to date (Raft §5.4.1).
package struct LogPlace: Comparable, Hashable, Sendable {
    package var term: Term
    package var index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }

    package static func < (left: LogPlace, right: LogPlace) -> Bool {
        (left.term, left.index) < (right.term, right.index)
    }
}
