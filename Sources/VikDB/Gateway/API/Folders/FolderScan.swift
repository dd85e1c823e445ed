import NIOCore
import VikService
import VikWire

struct FolderQuery: Hashable, Sendable {
    let prefix: [UInt8]
    let at: HistoryPoint?
    let options: ReadOptions
    let format: FolderFormat

    /// A page has room for one key too many, and so shows that a folder is too large.
    func page(from start: [UInt8]? = nil, at point: HistoryPoint? = nil, pin: Pin? = nil) -> Query {
        let range = RangeQuery(
            start: start ?? prefix, end: KeyRange(prefix: prefix).end, limit: FolderEncoder.maxKeys + 1,
            maxBytes: FolderEncoder.maxBytes + WireLimits.maxKeyBytes + WireLimits.maxValueBytes)
        guard let at else { return TypedQuery.page(range, pin: pin).query }
        return TypedQuery.page(range, at: point ?? at).query
    }

    func hash(into hasher: inout Hasher) {
        hasher.combine(prefix)
        hasher.combine(options.minIndex)
    }
}

enum FolderOutcome: Sendable {
    case served(FolderObject)
    case notServed(Rejection)
    case failed(HTTPFailure)
}

/// Reads a folder, and encodes it on the node's thread that has read it, so that no event loop is held up.
///
/// One page is enough unless it ends among very many deleted keys. Pins are few, so only then does the scan start again
/// with one.
struct FolderScan: Sendable {
    let query: FolderQuery
    let token: TokenID
    let service: any KeyValueService
    let eventLoop: any EventLoop
    /// Called once, on any thread.
    let finish: @Sendable (FolderOutcome) -> Void

    func start() { read(query.page(), query.options) { add($0, to: FolderEncoder(query.format)) } }

    private func add(_ outcome: ReadOutcome, to earlier: FolderEncoder) {
        if case .notServed(let rejection) = outcome { return finish(.notServed(rejection)) }
        guard case .served(.page(let page), let index) = outcome else { return finish(.failed(.unexpectedResult)) }
        var encoder = earlier
        do {
            try encoder.append(page.items)
        } catch {
            if let pin = page.pin { release(pin) }
            return finish(.failed(error))
        }
        guard let next = page.next else { return finish(.served(encoder.finish(at: index))) }
        guard query.at != nil || page.pin != nil else {
            return read(query.page(pin: .new), .stale) { add($0, to: FolderEncoder(query.format)) }
        }
        let rest = query.page(from: next, at: .index(index), pin: page.pin.map(Pin.kept))
        read(rest, .stale) { [encoder] in add($0, to: encoder) }
    }

    /// A last page frees the pin, so an empty one is read.
    private func release(_ pin: UInt64) {
        read(.pinned(.kept(pin), RangeQuery(start: [0], end: [0], limit: 1, maxBytes: 0)), .stale) { _ in }
    }

    private func read(_ page: Query, _ options: ReadOptions, then: @escaping @Sendable (ReadOutcome) -> Void) {
        eventLoop.execute {
            var options = options
            options.token = token
            service.read(page, options, for: Caller(ReplySink { then($0[0].outcome) }, requestID: 0))
            service.flush()
        }
    }
}
