extension VikClient {
    /// What lies directly below a prefix.
    public enum FolderItem: Hashable, Sendable {
        case entry(Entry)
        /// The prefix of one or more deeper keys, ending with the separator.
        case folder(VikBytes)

        public var key: VikBytes {
            switch self {
            case .entry(let entry): entry.key
            case .folder(let prefix): prefix
            }
        }
    }

    /// The sequence that ``Scan/folders(separatedBy:)`` returns.
    public struct FolderScan: AsyncSequence, Sendable {
        fileprivate let scan: Scan

        /// The number of entries and folders.
        public func count() async throws -> Int { try await scan.count() }

        public func makeAsyncIterator() -> AsyncIterator {
            AsyncIterator(scan: scan, pages: scan.pages.makeAsyncIterator())
        }

        public struct AsyncIterator: AsyncIteratorProtocol, Sendable {
            fileprivate let scan: Scan
            /// Nil after an error.
            fileprivate var pages: Scan.Pages.AsyncIterator?
            fileprivate var items: ArraySlice<FolderItem> = []

            public mutating func next() async throws -> FolderItem? {
                guard var pages = pages.take() else { return nil }
                try Task.checkCancellation()
                while items.isEmpty, let page = try await pages.nextPage() { items = try merged(page)[...] }
                self.pages = pages
                return items.popFirst()
            }

            /// The entries and folders of a page in one list, in the order of the scan.
            private func merged(_ page: RangeResponse) throws(VikError) -> [FolderItem] {
                guard let entries = page.items, let prefixes = page.prefixes else { throw .unexpectedResponse() }
                let hasValues = scan.parameters["keys_only"] == nil
                var items: [FolderItem] = []
                for entry in entries { items.append(.entry(try entry.entry(hasValue: hasValues))) }
                for prefix in prefixes { items.append(.folder(prefix.vikBytes)) }
                let ascending = items.sorted { $0.key.data.lexicographicallyPrecedes($1.key.data) }
                let isDescending = scan.parameters["order"] != nil
                return isDescending ? ascending.reversed() : ascending
            }
        }
    }
}

extension VikClient.Scan {
    /// Lists keys like a directory: those with `separator` after the scan's prefix appear as one folder each, however
    /// many they are.
    ///
    /// ```swift
    /// for try await item in db.scan(prefix: "config/").folders(separatedBy: "/") { print(item.key) }
    /// ```
    public func folders(separatedBy separator: some VikBytesConvertible) -> VikClient.FolderScan {
        VikClient.FolderScan(scan: setting("separator", separator.urlSafeBase64))
    }
}
