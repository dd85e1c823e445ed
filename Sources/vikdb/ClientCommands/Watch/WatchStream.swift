import FoundationEssentials
import NIOCore
import VikClient

/// An event delivered to a watcher.
struct WatchEvent: Codable {
    enum Name: String, Codable {
        case put
        case delete
        /// Changes were missed; the current state follows.
        case reset
    }

    let name: Name
    var key: Data?
    var value: Data?
    var id: UInt64 = 0
}

/// The events that `vikdb watch` handles.
struct WatchStream {
    /// A line of the node's stream.
    struct Line {
        /// Empty if it was spooled.
        var json = ByteBuffer()
        let events: [WatchEvent]
    }

    private var source: VikClient.Events.AsyncIterator
    private let hasValues: Bool
    /// Whether the caller has any state that a reset would discard.
    private var callerHasState: Bool
    private let spoolsState: Bool
    /// The rest of a complete initial state.
    private var state: TemporaryFile?

    /// - Parameters:
    ///   - isResumed: whether the watch starts after a position.
    ///   - spoolsState: whether to read the whole initial state before returning any of it. Nodes keep it only
    ///     briefly, and the caller may be slow to process each line.
    init(_ events: VikClient.Events, hasValues: Bool, isResumed: Bool, spoolsState: Bool) {
        source = events.makeAsyncIterator()
        self.hasValues = hasValues
        self.spoolsState = spoolsState
        callerHasState = isResumed
    }

    /// The next line; nil at the end of the stream.
    ///
    /// If states are spooled, everything from a reset until the state is complete goes to a temporary file. Later calls
    /// return the file's lines before they read from the node again.
    nonisolated(nonsending) mutating func next() async throws -> Line? {
        if let text = state?.line() { return Line(events: try JSONDecoder().decode([WatchEvent].self, from: text)) }
        state = nil
        var spool: TemporaryFile?
        while let (json, event) = try await source.nextLine() {
            if event == .reset {
                spool = spoolsState ? try TemporaryFile() : nil
                guard callerHasState else { continue }
            }
            let events = events(of: event)
            if !events.isEmpty { callerHasState = true }
            guard let spool else { return Line(json: json, events: events) }
            try spool.append(JSONEncoder().encode(events) + Data("\n".utf8))
            guard case .synced? = event else { continue }
            try spool.rewind()
            state = spool
            return Line(events: [])
        }
        return nil
    }

    private func events(of event: VikClient.Event?) -> [WatchEvent] {
        switch event {
        case .reset: [WatchEvent(name: .reset)]
        case .item(let entry):
            [WatchEvent(name: .put, key: entry.key.data, value: hasValues ? entry.value.data : nil, id: entry.version)]
        case .changes(let changes, _):
            changes.map { change in
                let name: WatchEvent.Name = change.kind == .put ? .put : .delete
                return WatchEvent(name: name, key: change.key.data, value: change.value?.data, id: change.version)
            }
        case .synced, .progress, nil: []
        }
    }
}
