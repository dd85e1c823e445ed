import FoundationEssentials
import NIOCore
import VikClient

/// An event delivered to a watcher.
struct WatchEvent {
    enum Name: String {
        case put
        case delete
        /// Changes were missed; the current state follows.
        case reset
    }

    let name: Name
    var key: Data?
    var value: Data?
    let id: UInt64
}

extension WatchLine {
    var events: [WatchEvent] {
        switch content.type {
        case "change":
            (content.changes ?? []).map {
                WatchEvent(name: $0.op == "put" ? .put : .delete, key: $0.key, value: $0.value, id: content.id ?? 0)
            }
        case "item": [WatchEvent(name: .put, key: content.key, value: content.value, id: content.version ?? 0)]
        case "reset": [WatchEvent(name: .reset, id: content.id ?? 0)]
        default: []
        }
    }
}

/// The lines that `vikdb watch` handles.
struct WatchStream {
    private var client: WatchClient
    /// Whether the caller has any state that a reset would discard.
    private var hasToldState: Bool
    private let isStateKept: Bool
    private var state: TemporaryFile?

    /// - Parameters:
    ///   - isStateKept: whether to spool the whole initial state before returning any of it. Nodes keep it only
    ///     briefly, and the caller may be slow to process each line.
    ///   - timeout: for the first connection. Later outages are waited out.
    init(
        _ targets: [APITarget], _ trust: APITrust?, filter: String, since: String?, wantsState: Bool,
        isStateKept: Bool, timeout: Duration
    ) throws(CommandFailure) {
        let position = since.flatMap { VikClient.Position($0) }
        guard position != nil || since == nil else {
            throw CommandFailure("-since has an invalid cluster id after the @", status: ClusterStatus.refused)
        }
        client = WatchClient(targets, trust, query: filter, after: position, wantsState: wantsState, timeout: timeout) {
            switch $0 {
            case .connecting: WaitingNotice.begin()
            case .retrying(let trouble): WaitingNotice.note(trouble)
            case .done: WaitingNotice.end()
            }
        }
        self.isStateKept = isStateKept
        hasToldState = since != nil
    }

    /// - Throws: ``CommandFailure`` if the watch cannot continue.
    mutating func next() throws(CommandFailure) -> WatchLine {
        if let text = state?.line() {
            guard let line = try? WatchLine(ByteBuffer(bytes: text)) else { throw ClusterClient.unexpectedAnswer }
            return line
        }
        state = nil
        var kept: TemporaryFile?
        while true {
            let line = try receive()
            if line.content.type == "reset" {
                kept = isStateKept ? try TemporaryFile() : nil
                guard hasToldState else { continue }
            }
            hasToldState = hasToldState || !line.events.isEmpty
            guard let file = kept else { return line }
            try file.append(line.text.data)
            guard line.content.type == "synced" else { continue }
            try file.rewind()
            state = file
            return try next()
        }
    }

    private mutating func receive() throws(CommandFailure) -> WatchLine {
        do throws(VikError) {
            return try client.next()
        } catch {
            guard error.code == .gone else { throw CommandFailure(error) }
            throw CommandFailure(
                "\(error.message); use -initial to start from the current state", status: ClusterStatus.refused)
        }
    }
}
