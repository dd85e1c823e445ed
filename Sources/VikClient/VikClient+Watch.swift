import NIOCore

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension VikClient {
    /// A point in a cluster's history after which a watch can resume. Store it as its ``description``.
    public struct Position: Hashable, Sendable, LosslessStringConvertible {
        public let version: UInt64
        /// Lets a node detect a position from another cluster, such as the one before a restore.
        let cluster: String?

        /// The position of a recent write or transaction.
        public init(version: UInt64) {
            self.init(version: version, cluster: nil)
        }

        init(version: UInt64, cluster: String?) {
            self.version = version
            self.cluster = cluster
        }

        public init?(_ description: String) {
            let parts = description.split(separator: "@", maxSplits: 1)
            guard let version = UInt64(description.prefix { $0 != "@" }),
                parts.dropFirst().allSatisfy({ $0.allSatisfy(\.isHexDigit) && UInt64($0, radix: 16) != nil })
            else { return nil }
            self.init(version: version, cluster: parts.dropFirst().first.map(String.init))
        }

        public var description: String { "\(version)" + (cluster.map { "@\($0)" } ?? "") }
    }

    /// A write to one key.
    public struct Change: Hashable, Sendable {
        public enum Kind: Sendable {
            case put
            /// May also be reported for a key that did not exist.
            case delete
            /// The key's time to live ran out.
            case expired
            /// The key's lease expired or was revoked.
            case leaseEnded
        }

        public let kind: Kind
        public let key: VikBytes
        /// Nil unless it is a put, and the watch includes values.
        public let value: VikBytes?
        /// All changes of a transaction have the same version.
        public let version: UInt64
        /// For a put: the key's state after it. All are nil for puts from before the cluster recorded them.
        public let history: History?
        public let expiresIn: Duration?
        public let lease: Lease?

        fileprivate init(_ change: WatchLine.Content.Change, version: UInt64) {
            kind =
                switch (change.op, change.reason) {
                case ("put", _): .put
                case (_, "expired"): .expired
                case (_, "lease"): .leaseEnded
                default: .delete
                }
            key = VikBytes(decoded: change.entry.key ?? Data())
            value = change.entry.value.map(VikBytes.init(decoded:))
            self.version = version
            history = History(created: change.entry.created, writes: change.entry.writes)
            expiresIn = change.entry.expiresIn.map { .seconds($0) }
            lease = change.entry.lease.map(Lease.init)
        }
    }

    /// An element of ``Watch/events(initialState:)``.
    public enum Event: Hashable, Sendable {
        /// Discard what you have: the current state follows as ``item(_:)``, and ends with ``synced(_:)``.
        case reset
        /// A key of that state.
        case item(Entry)
        case synced(Position)
        /// The changes of one write or transaction.
        case changes([Change], Position)
        /// Nothing else has changed up to this position. Comes at least every ten seconds while the cluster is
        /// reachable, and first of all if you did not ask for the initial state.
        case progress(Position)
    }

    /// Every change to some keys, once and in order. The watch starts when iteration does.
    ///
    /// If a node fails, the watch resumes at another, and it waits out outages of any length. It fails with
    /// ``VikError/Code/gone`` if it has fallen so far behind that the changes are no longer kept.
    ///
    /// An iterator that has thrown `CancellationError`, as after a timeout, continues without a gap in another task.
    public struct Watch: AsyncSequence, Sendable {
        fileprivate let client: VikClient
        fileprivate let filter: String
        fileprivate let position: Position?
        fileprivate var hasValues = true

        /// Leaves out the values: those of changes are nil, and those of the initial state are empty.
        public func keysOnly() -> Watch { Watch(client: client, filter: filter, position: position, hasValues: false) }

        /// The same watch with transactions kept together, and with positions to resume from.
        ///
        /// - Parameter initialState: Whether to send the current state whenever the watch has no position that it can
        ///   resume from. It then never fails with ``VikError/Code/gone``, which suits a cache.
        public func events(initialState: Bool = false) -> Events { Events(watch: self, wantsState: initialState) }

        public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(events: events().makeAsyncIterator()) }

        public struct AsyncIterator: AsyncIteratorProtocol {
            fileprivate var events: Events.AsyncIterator
            fileprivate var pending: ArraySlice<Change> = []

            public nonisolated(nonsending) mutating func next() async throws -> Change? {
                try Task.checkCancellation()
                while pending.isEmpty, let event = try await events.next() {
                    if case .changes(let changes, _) = event { pending = changes[...] }
                }
                return pending.popFirst()
            }
        }
    }

    /// The sequence that ``Watch/events(initialState:)`` returns.
    public struct Events: AsyncSequence, Sendable {
        fileprivate let watch: Watch
        fileprivate let wantsState: Bool

        public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: self) }

        fileprivate func makeReader() throws(VikError) -> WatchReader {
            let query = "encoding=base64&" + watch.filter + (watch.hasValues ? "" : "&keys_only=true")
            return try WatchReader(watch.client, query: query, after: watch.position, wantsState: wantsState)
        }

        public struct AsyncIterator: AsyncIteratorProtocol {
            fileprivate let source: Events
            fileprivate var reader: WatchReader?
            fileprivate var hasFailed = false

            public nonisolated(nonsending) mutating func next() async throws -> Event? {
                while let line = try await nextLine() {
                    if let event = line.event { return event }
                }
                return nil
            }

            /// The next line as the node sent it, and the event that it stands for, if any.
            package nonisolated(nonsending) mutating func nextLine() async throws -> (json: ByteBuffer, event: Event?)?
            {
                guard !hasFailed else { return nil }
                try Task.checkCancellation()
                var reader = self.reader.take()
                defer { if !hasFailed { self.reader = reader } }
                do {
                    if reader == nil { reader = try source.makeReader() }
                    guard let line = try await reader?.next() else { return nil }
                    return (line.text, try event(line.content, at: reader?.position))
                } catch {
                    let failure = VikClient.publicError(error)
                    hasFailed = !(failure is CancellationError)
                    throw failure
                }
            }

            private func event(_ line: WatchLine.Content, at position: Position?) throws(VikError) -> Event? {
                switch (line.type, position) {
                case ("reset", _): return .reset
                case ("item", _): return .item(try line.entry.entry(hasValue: source.watch.hasValues))
                case ("synced", let position?): return .synced(position)
                case ("change", let position?):
                    return .changes(line.changes.map { Change($0, version: position.version) }, position)
                case ("created", let position?): return source.wantsState ? nil : .progress(position)
                case ("progress", let position?): return .progress(position)
                // Later releases may add types.
                default: return nil
                }
            }
        }
    }

    /// Watches the keys that start with `prefix`: after `position`, or from the moment that iteration starts.
    public func watch(prefix: some VikBytesConvertible, after position: Position? = nil) -> Watch {
        Watch(client: self, filter: "prefix=\(prefix.urlSafeBase64)", position: position)
    }

    /// Watches one key: after `position`, or from the moment that iteration starts.
    public func watch(key: some VikBytesConvertible, after position: Position? = nil) -> Watch {
        Watch(client: self, filter: "key=\(key.urlSafeBase64)", position: position)
    }
}
