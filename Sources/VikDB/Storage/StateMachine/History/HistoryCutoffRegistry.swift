import Synchronization
import VikWire

/// The engine's ``HistoryCutoffs`` in memory. They change before the entry becomes visible, so they are never older
/// than any view. Thread-safe.
package final class HistoryCutoffRegistry: Sendable {
    private let forgottenIndex = Atomic<LogIndex>(0)
    private let compactedIndex = Atomic<LogIndex>(0)

    package init() {}

    package var forgotten: LogIndex { forgottenIndex.load(ordering: .acquiring) }
    package var compacted: LogIndex { compactedIndex.load(ordering: .acquiring) }

    func replace(with cutoffs: HistoryCutoffs) {
        forgottenIndex.store(cutoffs.forgotten, ordering: .releasing)
        compactedIndex.store(cutoffs.compacted, ordering: .releasing)
    }
}
