import Synchronization
import VikPlatform
import VikWire

/// The state at the no-op of a check, which keeps its memtables and tables until it is hashed.
package struct PinnedState: Sendable {
    private let view: EngineView
    private let hasher: StateHasher

    fileprivate init(_ view: EngineView) {
        self.view = view
        hasher = view.stateHasher()
    }

    /// An underestimate if the tables hold old versions.
    package var progress: Double {
        let total = view.state.version.metadata.levels.reduce(UInt64(view.state.memtableBytes)) { $0 + $1.fileBytes }
        return min(1, Double(hasher.hashedBytes) / Double(max(total, 1)))
    }

    /// See ``StateHasher/next(targetBytes:)``.
    package func hash(bytes: Int) throws(StorageError) -> UInt64? { try hasher.next(targetBytes: bytes) }

    package func holdsTooMuchMemory(of engine: Engine) -> Bool {
        let current = engine.published.withLock { $0.state }
        let addsMemory = ReadState.memtableBytes(of: [current, view.state]) > current.memtableBytes
        return addsMemory && engine.isShortOfMemory(because: [view])
    }

    /// Whether releasing it may free disk space.
    package func holdsMergedTables(of engine: Engine) -> Bool {
        let current = engine.published.withLock { $0.state.version.metadata }
        let live = Set(current.levels.joined().map(\.number))
        return view.state.version.metadata.levels.joined().contains { !live.contains($0.number) }
    }
}

/// Any no-op but the first entry of a term begins a check. Safe on any thread.
extension Engine {
    /// From now on, pins the state at each check after `index`. The caller must take every pin.
    package func pinChecks(after index: LogIndex) { checkFloor.store(index, ordering: .relaxed) }

    /// The index of the newest pin, even if it has been taken; 0 if there was none.
    package var lastPinnedIndex: LogIndex { published.withLock { $0.lastPin.index } }

    /// - Returns: nil if a newer pin has replaced it.
    package func takePinnedState(at index: LogIndex) -> PinnedState? {
        let view = published.withLock { $0.lastPin.index == index ? $0.lastPin.view.take() : nil }
        return view.map(PinnedState.init)
    }

    func pinIfCheck(_ noOp: Entry, after previous: FlushedPosition) {
        guard noOp.term == previous.term, noOp.index > checkFloor.load(ordering: .relaxed) else { return }
        let view = view().view(at: noOp.index).withoutHistory
        // The replaced view is released outside the lock.
        _ = published.withLock { exchange(&$0.lastPin, with: (noOp.index, view)) }
    }
}
