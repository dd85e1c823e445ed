import NIOCore

extension VikClient {
    /// The entries of a range in the byte order of their keys, fetched a page at a time as you iterate.
    ///
    /// All pages show the state of the first one. Later pages read it from history, and fail with
    /// ``VikError/Code/gone`` if no node has it any more. An access token without the right `history` can read it for
    /// only ten minutes (`-watch-history`). For a longer scan, give it that right, or use ``latestPages()``.
    public struct Scan: AsyncSequence, Sendable {
        let client: VikClient
        var parameters: [String: String]

        /// From the last key to the first.
        public func descending() -> Scan { setting("order", "desc") }

        /// Makes each page a separate read, which shows the writes before it. Such a scan may take any time, but can
        /// show a part of a transaction.
        public func latestPages() -> Scan { setting("pages", "latest") }

        /// Makes one node keep the state of the first page, so that the scan needs no history. It fails with
        /// ``VikError/Code/gone`` if the node has dropped that state: after a minute without a read, or sooner under
        /// pressure.
        public func snapshot() -> Scan { setting("snapshot", "true") }

        /// Fetches at most `count` entries per request instead of 1,000. To limit the total, use `prefix(_:)`.
        public func pageSize(_ count: Int) -> Scan { setting("limit", "\(count)") }

        /// Leaves out the values: those of the entries are empty.
        public func keysOnly() -> Scan { setting("keys_only", "true") }

        /// The same entries, a request at a time. A page can be empty even though more follow.
        public var pages: Pages { Pages(scan: self) }

        /// The number of keys, which the cluster counts without sending them.
        public func count() async throws -> Int { try await totals().count }

        package struct Totals: Sendable {
            package var count: Int = 0
            /// The size of the keys and their values.
            package var bytes: Int = 0
            /// The size of the keys alone.
            package var keyBytes: Int = 0

            package init() {}
        }

        package func measure() async throws -> Totals { try await setting("size", "true").totals() }

        private func totals() async throws -> Totals {
            func add(_ number: Int?, to total: inout Int) throws {
                // A response from some other server must not cause an overflow.
                guard let number, number >= 0, number <= Int.max - total else { throw VikError.unexpectedResponse() }
                total += number
            }
            var scan = setting("count_only", "true")
            for name in ["limit", "keys_only", "order"] { scan.parameters[name] = nil }
            var pages = scan.pages.makeAsyncIterator()
            var totals = Totals()
            while let page = try await pages.nextPage() {
                try add(page.count, to: &totals.count)
                try add(page.size ?? 0, to: &totals.bytes)
                try add(page.keySize ?? 0, to: &totals.keyBytes)
            }
            return totals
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
                    let namesState = readsHistory || path.contains("&pin=") || path.contains("&pages=")
                    let request = namesState ? .history(path) : APIRequest(.get, path)
                    let page = try RangeResponse(parsing: await client.sendWithinPageLimit(request))
                    self.path = page.nextPath
                    return page
                }
            }
        }
    }

    /// Reads a page. If the node allows fewer items than the request asks for, it gets to choose their number.
    func sendWithinPageLimit(_ request: APIRequest) async throws -> ByteBuffer {
        do {
            return try await send(request)
        } catch let error as VikError where error.code == .tooLarge {
            let parts = request.path.split(separator: "&")
            guard parts.contains(where: { $0.hasPrefix("limit=") }) else { throw error }
            var unlimited = request
            unlimited.path = parts.filter { !$0.hasPrefix("limit=") }.joined(separator: "&")
            return try await send(unlimited)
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
            count += step.deleted
            next = step.nextPath
            progress(count)
        }
        return count
    }
}

private struct DeletionResponse: Decodable {
    let deleted: Int
    let nextPath: String?
}
