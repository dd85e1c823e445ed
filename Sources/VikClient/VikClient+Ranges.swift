extension VikClient {
    /// The entries of a range in the byte order of their keys, fetched a page at a time as you iterate.
    ///
    /// Each page is a separate read, so later pages may reflect later writes, unless you ask for a ``snapshot()``.
    public struct Scan: AsyncSequence, Sendable {
        fileprivate let client: VikClient
        fileprivate var parameters: [String: String]

        /// From the last key to the first.
        public func descending() -> Scan { setting("order", "desc") }

        /// Makes all pages show the same state. The scan fails with ``VikError/Code/gone`` if the node has dropped that
        /// state: after a minute without a read, or sooner under pressure.
        public func snapshot() -> Scan { setting("snapshot", "true") }

        /// Fetches at most `count` entries per request instead of 1,000. To limit the total, use `prefix(_:)`.
        public func pageSize(_ count: Int) -> Scan { setting("limit", "\(count)") }

        private func setting(_ name: String, _ value: String) -> Scan {
            var scan = self
            scan.parameters[name] = value
            return scan
        }

        public func makeAsyncIterator() -> AsyncIterator {
            AsyncIterator(
                client: client, path: "/kv/range?encoding=base64" + parameters.map { "&\($0)=\($1)" }.joined())
        }

        public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
            private struct Page: Decodable {
                let items: [EntryBody]
                let nextPath: String?
            }

            fileprivate let client: VikClient
            fileprivate var path: String?
            fileprivate var items: ArraySlice<EntryBody> = []

            public mutating func next() async throws -> Entry? {
                try Task.checkCancellation()
                // A page can be empty even though more follow.
                while items.isEmpty, let path {
                    let page = try await client.send(APIRequest(.get, path), for: Page.self)
                    (items, self.path) = (page.items[...], page.nextPath)
                }
                return try items.popFirst()?.entry()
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
        guard prefix.vikBytes != "" else { throw VikError(.badRequest, "an empty prefix would delete every key") }
        var next: String? = "/kv/range?encoding=base64&prefix=\(prefix.urlSafeBase64)"
        var count = 0
        while let path = next {
            do {
                let step = try await send(APIRequest(.delete, path), for: DeletionResponse.self)
                (count, next) = (count + step.deleted, step.nextPath)
            } catch var error as VikError {
                if count > 0 { error.outcome = .unknown }
                throw error
            }
        }
        return count
    }
}

private struct DeletionResponse: Decodable {
    let deleted: Int
    let nextPath: String?
}
