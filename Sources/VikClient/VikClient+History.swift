import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A moment in the cluster's past. Reads throw ``VikError/Code/gone`` if it is older than the history of every
    /// node that responds.
    public enum Point: Hashable, Sendable {
        /// The state after the write with this version.
        case version(UInt64)
        /// The state at this time. Writes are dated only to the second, so a time with a fraction fails with
        /// ``VikError/Code/badRequest`` if the keys that are read changed within its second.
        case time(Date)

        package var parameter: String {
            switch self {
            case .version(let version): "\(version)"
            case .time(let time): Self.text(of: time)
            }
        }

        private static func text(of time: Date) -> String {
            let second: Double = time.timeIntervalSince1970.rounded(.down)
            let text: String = Date(timeIntervalSince1970: second).ISO8601Format()
            // Foundation's own fraction has three digits, and so would drop a smaller one.
            let microseconds: Double = ((time.timeIntervalSince1970 - second) * 1e6).rounded(.up)
            guard microseconds > 0 else { return text }
            return text.dropLast() + "." + String(1_000_000 + Int(min(microseconds, 999_999))).dropFirst() + "Z"
        }
    }

    /// A put or delete of a key.
    public struct Revision: Hashable, Sendable {
        public let key: VikBytes
        /// Nil for a delete.
        public let value: VikBytes?
        public let version: UInt64
        /// The name of the writer's token, if the write had one.
        public let author: String?
        /// Whether the key had a time to live or a lease.
        public let expires: Bool
        /// In RFC 3339.
        package let timestamp: String?
        package let hasLease: Bool
        /// The index of the write. It is later than ``version`` for a touch, which only `lifetimes=true` lists.
        package let index: UInt64

        /// The second of the write, by the leader's clock; nil if the cluster no longer knows it.
        public var time: Date? { timestamp.flatMap { try? Date($0, strategy: .iso8601) } }
    }

    /// A key whose value differs between two points.
    public struct Difference: Hashable, Sendable {
        /// Nil if the key did not exist.
        public let before: Revision?
        /// The last change.
        public let after: Revision

        public var key: VikBytes { after.key }
    }

    /// Revisions or differences in the byte order of their keys, fetched a page at a time as you iterate. All pages
    /// cover the same period.
    public struct HistoryScan<Element: Sendable>: AsyncSequence, Sendable {
        fileprivate let client: VikClient
        fileprivate let path: String
        fileprivate var parameters: [String: String] = [:]
        fileprivate let element: @Sendable (RevisionBody) throws(VikError) -> Element

        /// Leaves out the values: those of puts are empty.
        public func keysOnly() -> HistoryScan { setting("keys_only", "true") }

        /// Fetches at most `count` items per request instead of 1,000.
        public func pageSize(_ count: Int) -> HistoryScan { setting("limit", "\(count)") }

        /// Leaves out the changes after `point`.
        public func until(_ point: Point) -> HistoryScan { setting("at", point.parameter) }

        package func setting(_ name: String, _ value: String?) -> HistoryScan {
            var scan = self
            scan.parameters[name] = value
            return scan
        }

        public func makeAsyncIterator() -> AsyncIterator {
            AsyncIterator(scan: self, path: path + parameters.map { "&\($0)=\($1)" }.joined())
        }

        public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
            fileprivate let scan: HistoryScan
            /// Nil after the last page, and after an error.
            fileprivate var path: String?
            fileprivate var items: ArraySlice<Element> = []
            fileprivate var isFirstPage: Bool = true

            public mutating func next() async throws -> Element? {
                if Task.isCancelled { items = [] }
                while items.isEmpty, let page = try await nextPage() { items = page.items[...] }
                return items.popFirst()
            }

            package mutating func nextPage() async throws -> HistoryPage<Element>? {
                guard let path = path.take() else { return nil }
                try Task.checkCancellation()
                var body = try await read(path)
                if isFirstPage, body.since == nil { body = try await longestHistory(path, known: body) }
                isFirstPage = false
                let items = try body.items.map(scan.element)
                self.path = body.nextPath
                return HistoryPage(items: items, since: body.since, index: body.index, oldest: body.oldest)
            }

            private func read(_ path: String) async throws -> HistoryResponse {
                let body = try HistoryResponse(parsing: await scan.client.sendWithinPageLimit(.history(path)))
                guard body.hasItems else { throw VikError.unexpectedResponse() }
                return body
            }

            /// The first page from the node whose history goes back furthest. A node rejects a request for more
            /// history than it has, and the client then tries the others.
            private func longestHistory(_ path: String, known: HistoryResponse) async throws -> HistoryResponse {
                let facts = try scan.client.pool.get().facts
                let start = facts.historyStart
                let maxMembers = 15
                var longest = known
                var timeouts = 0
                let maxTimeouts = 2
                for _ in 1..<maxMembers {
                    guard longest.oldest > start, timeouts < maxTimeouts else { break }
                    // After a timeout, the next attempt begins with the node after the silent one.
                    guard let result = await readQuickly(path + "&oldest=\(longest.oldest - 1)") else {
                        timeouts += 1
                        continue
                    }
                    guard case .success(let longer) = result else { break }
                    longest = longer
                }
                try Task.checkCancellation()
                if longest.oldest > start { facts.historyStart = longest.oldest }
                return longest
            }

            /// Reads a page, or returns nil after a second. A frozen node must not hold up a page that another has
            /// already sent.
            private func readQuickly(_ path: String) async -> Result<HistoryResponse, any Error>? {
                await withTaskGroup(of: Result<HistoryResponse, any Error>?.self) { group in
                    group.addTask {
                        do {
                            return .success(try await read(path))
                        } catch {
                            return .failure(error)
                        }
                    }
                    group.addTask {
                        try? await Task.sleep(for: .seconds(1))
                        return nil
                    }
                    defer { group.cancelAll() }
                    return await group.next() ?? nil
                }
            }
        }
    }

    package struct HistoryPage<Element: Sendable>: Sendable {
        package let items: [Element]
        /// The versions that the scan's points stand for.
        package let since: UInt64?
        package let index: UInt64
        /// Where the node's history begins.
        package let oldest: UInt64
    }

    /// Reads a key as it was; nil if it did not exist then.
    ///
    /// Its ``Entry/expiresIn`` is the time that it has left now, or zero if that has passed.
    public func get(
        _ key: some VikBytesConvertible, at point: Point, consistency: Consistency = .linearizable
    ) async throws -> Entry? {
        do {
            return try await send(.get(key, consistency, at: point), for: EntryBody.self).entry(key: key.vikBytes)
        } catch let error as VikError where error.code == .keyNotFound {
            return nil
        }
    }

    /// Lists the changes to a key, newest first. Without `since`, they go back as far as any node's history.
    public func history(of key: some VikBytesConvertible, since: Point? = nil) -> HistoryScan<Revision> {
        revisions("key=\(key.urlSafeBase64)", since)
    }

    /// Lists the changes to the keys that start with `prefix`, by key and newest first.
    public func history(prefix: some VikBytesConvertible, since: Point? = nil) -> HistoryScan<Revision> {
        revisions("prefix=\(prefix.urlSafeBase64)", since)
    }

    /// Yields one difference if the key's value is not what it was at `since`.
    public func differences(of key: some VikBytesConvertible, since: Point) -> HistoryScan<Difference> {
        differences("key=\(key.urlSafeBase64)", since)
    }

    /// Lists the keys that start with `prefix` and were created, deleted or given another value after `since`.
    public func differences(prefix: some VikBytesConvertible, since: Point) -> HistoryScan<Difference> {
        differences("prefix=\(prefix.urlSafeBase64)", since)
    }

    /// Makes every node forget the states before `version`, for all keys and for good. This is for admins.
    ///
    /// - Parameter version: By default the current one.
    /// - Returns: The version of the oldest state that may be left.
    @discardableResult
    public func forgetHistory(through version: UInt64? = nil) async throws -> UInt64 {
        let version = if let version { version } else { try await currentVersion() }
        var request = APIRequest(.delete, "/history?through=\(version)")
        request.mayRepeat = true
        try await send(request)
        return version
    }

    /// The version of the latest write. If the token may not read it, the result is 0: such a token may not forget
    /// history either, and the request to forget then gets the error that says so.
    private func currentVersion() async throws -> UInt64 {
        let request = APIRequest(.get, "/history?key=-&keys_only=true&limit=1&consistency=linearizable")
        let response = try await response(to: request)
        struct Position: Decodable {
            let index: UInt64
        }
        return response.status == 403 ? 0 : try response.decoded(Position.self, answering: request).index
    }

    private func revisions(_ keys: String, _ since: Point?) -> HistoryScan<Revision> {
        HistoryScan(client: self, path: "/history?encoding=base64&consistency=linearizable&\(keys)") {
            body throws(VikError) in try body.revision()
        }.setting("since", since?.parameter)
    }

    private func differences(_ keys: String, _ since: Point) -> HistoryScan<Difference> {
        HistoryScan(client: self, path: "/history/diff?encoding=base64&consistency=linearizable&\(keys)") {
            body throws(VikError) in
            Difference(before: try body.before.first?.revision(key: body.entry.key), after: try body.revision())
        }.setting("since", since.parameter)
    }
}

extension VikClient.Scan {
    /// Lists the entries as they were.
    public func at(_ point: VikClient.Point) -> VikClient.Scan { setting("at", point.parameter) }
}

extension APIRequest {
    package static func get(
        _ key: some VikBytesConvertible, _ consistency: VikClient.Consistency, at point: VikClient.Point
    ) throws(VikError) -> APIRequest {
        .history(try get(key, consistency).path + "&at=\(point.parameter)")
    }

    static func history(_ path: String) -> APIRequest {
        var request = APIRequest(.get, path)
        request.readsHistory = true
        return request
    }
}

private struct HistoryResponse: ResponseObject {
    var items: [RevisionBody] = []
    /// Another server's JSON must not pass for an empty history.
    var hasItems: Bool = false
    var index: UInt64 = 0
    var since: UInt64?
    var oldest: UInt64 = 0
    var nextPath: String?

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "items": (items, hasItems) = (try json.objects(), true)
        case "index": index = try json.number() as UInt64
        case "since": since = try json.number() as UInt64
        case "oldest": oldest = try json.number() as UInt64
        case "next_path": nextPath = try json.text()
        default: try json.skip()
        }
    }
}

private struct RevisionBody: ResponseObject, Sendable {
    var op: String = ""
    var time: String?
    var token: String?
    var expires: Bool = false
    var touched: UInt64?
    /// At most one. A struct cannot contain an optional of itself.
    var before: [RevisionBody] = []
    var entry = EntryBody()

    mutating func read(_ name: FieldName, from json: inout ResponseReader) throws(VikError) {
        switch name {
        case "op": op = try json.text()
        case "time": time = try json.text()
        case "token": token = try json.text()
        case "expires": expires = try json.boolean()
        case "touched": touched = try json.number() as UInt64
        case "before": before = [try json.object()]
        default: try entry.read(name, from: &json)
        }
    }

    func revision(key known: Data? = nil) throws(VikError) -> VikClient.Revision {
        guard let key = known ?? entry.key, let version = entry.version, !op.isEmpty else {
            throw .unexpectedResponse()
        }
        // A put has no value in a response with keys only.
        let value: VikBytes? = op == "delete" ? nil : VikBytes(decoded: entry.value ?? Data())
        return VikClient.Revision(
            key: VikBytes(decoded: key), value: value, version: version, author: token,
            expires: expires || entry.lease != nil, timestamp: time, hasLease: entry.lease != nil,
            index: touched ?? version)
    }
}
