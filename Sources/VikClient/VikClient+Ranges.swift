extension VikClient {
    /// The entries of a range in the byte order of their keys, fetched a page at a time as you iterate.
    ///
    /// Each page is a separate read, so later pages may reflect later writes, unless you ask for a ``snapshot()``.
    public struct Scan: AsyncSequence, Sendable {
        let client: VikClient
        var parameters: [String: String]

        /// From the last key to the first.
        public func descending() -> Scan { setting("order", "desc") }

        /// Makes all pages show the same state. The scan fails with ``VikError/Code/gone`` if the node has dropped that
        /// state: after a minute without a read, or sooner under pressure.
        public func snapshot() -> Scan { setting("snapshot", "true") }

        /// Fetches at most `count` entries per request instead of 1,000. To limit the total, use `prefix(_:)`.
        public func pageSize(_ count: Int) -> Scan { setting("limit", "\(count)") }

        /// Leaves out the values: those of the entries are empty.
        public func keysOnly() -> Scan { setting("keys_only", "true") }

        /// The same entries, a request at a time. A page can be empty even though more follow.
        public var pages: Pages { Pages(scan: self) }

        /// The number of keys, which the cluster counts without sending them.
        public func count() async throws -> Int {
            var scan = setting("count_only", "true")
            for name in ["limit", "keys_only", "order"] { scan.parameters[name] = nil }
            var (pages, total) = (scan.pages.makeAsyncIterator(), 0)
            while let page = try await pages.nextPage() {
                guard let count = page.count, 0...Int.max - total ~= count else { throw VikError.unexpectedResponse() }
                total += count
            }
            return total
        }

        func setting(_ name: String, _ value: String) -> Scan {
            var scan = self
            scan.parameters[name] = value
            return scan
        }

        public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(pages: pages.makeAsyncIterator()) }

        public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
            fileprivate var pages: Pages.AsyncIterator
            fileprivate var entries: ArraySlice<Entry> = []

            public mutating func next() async throws -> Entry? {
                // Asking for a page then ends the iteration.
                if Task.isCancelled { entries = [] }
                while entries.isEmpty, let page = try await pages.next() { entries = page[...] }
                return entries.popFirst()
            }
        }

        /// The sequence that ``Scan/pages`` returns.
        public struct Pages: AsyncSequence, Sendable {
            fileprivate let scan: Scan

            public func makeAsyncIterator() -> AsyncIterator {
                AsyncIterator(
                    client: scan.client, hasValues: scan.parameters["keys_only"] == nil,
                    readsHistory: scan.parameters["at"] != nil,
                    path: "/kv/range?encoding=base64" + scan.parameters.map { "&\($0)=\($1)" }.joined())
            }

            public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
                fileprivate let client: VikClient
                fileprivate let hasValues: Bool
                fileprivate let readsHistory: Bool
                fileprivate var path: String?
                fileprivate var hasFailed = false

                public mutating func next() async throws -> [Entry]? {
                    guard !hasFailed else { return nil }
                    do {
                        try Task.checkCancellation()
                        guard let page = try await nextPage() else { return nil }
                        guard let items = page.items else { throw VikError.unexpectedResponse() }
                        return try items.map { try $0.entry(hasValue: hasValues) }
                    } catch {
                        hasFailed = true
                        throw error
                    }
                }

                mutating func nextPage() async throws -> RangeResponse? {
                    guard let path else { return nil }
                    let page = try RangeResponse.parse(
                        await client.send(readsHistory ? .history(path) : APIRequest(.get, path)))
                    self.path = page.nextPath
                    return page
                }
            }
        }
    }

    /// Lists the keys that start with `prefix`; all keys if it is empty.
    public func scan(prefix: some VikBytesConvertible, consistency: Consistency = .linearizable) -> Scan {
        Scan(client: self, parameters: ["prefix": prefix.urlSafeBase64, "consistency": consistency.rawValue])
    }

    /// Lists the keys from `start` up to, but not including, `end`. An empty bound leaves that side open.
    public func scan(
        from start: some VikBytesConvertible = "", to end: some VikBytesConvertible = "",
        consistency: Consistency = .linearizable
    ) -> Scan {
        Scan(
            client: self,
            parameters: ["start": start.urlSafeBase64, "end": end.urlSafeBase64, "consistency": consistency.rawValue])
    }

    /// Deletes the keys that start with `prefix`, which must not be empty, and returns their number.
    ///
    /// Each step of up to 1,000 keys is atomic. If a step fails after keys were deleted, the outcome is unknown.
    @discardableResult
    public func delete(prefix: some VikBytesConvertible) async throws -> Int {
        var count = 0
        do {
            return try await delete(prefix: prefix) { count = $0 }
        } catch var error as VikError {
            if count > 0 { error.outcome = .unknown }
            throw error
        }
    }

    /// The same, and calls `progress` after each step with the number of keys deleted so far. The outcome of an error
    /// is that of the last step.
    @discardableResult
    public nonisolated(nonsending) func delete(
        prefix: some VikBytesConvertible, progress: (Int) -> Void
    ) async throws -> Int {
        guard prefix.vikBytes != "" else { throw VikError(.badRequest, "an empty prefix would delete every key") }
        var next: String? = "/kv/range?encoding=base64&prefix=\(prefix.urlSafeBase64)"
        var count = 0
        while let path = next {
            let step = try await send(APIRequest(.delete, path), for: DeletionResponse.self)
            guard 0...Int.max - count ~= step.deleted else { throw VikError.unexpectedResponse(toWrite: true) }
            (count, next) = (count + step.deleted, step.nextPath)
            progress(count)
        }
        return count
    }
}

private struct DeletionResponse: Decodable {
    let deleted: Int
    let nextPath: String?
}
