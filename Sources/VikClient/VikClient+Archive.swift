extension VikClient {
    /// How far the archive of `vikdb backup -follow` is behind, according to one node.
    public struct ArchiveStatus: Hashable, Sendable {
        /// The newest state that can be restored.
        public let version: UInt64
        /// The age of the oldest write that is not archived; zero if there is none.
        public let lag: Duration
    }

    /// Nil if no archiver has reported.
    public func archiveStatus() async throws -> ArchiveStatus? {
        struct Body: Decodable {
            struct Archive: Decodable {
                let index: UInt64
                let lagSeconds: UInt64
            }

            let archive: Archive?
        }
        return try await send(APIRequest(.get, "/cluster/archive"), for: Body.self).archive.map {
            ArchiveStatus(version: $0.index, lag: .seconds($0.lagSeconds))
        }
    }

    /// Tells the nodes that the archiver was stopped for good, so that they no longer report a lag. It is for admins.
    public func stopMonitoringArchive() async throws {
        var request = APIRequest(.delete, "/cluster/archive")
        request.mayRepeat = true
        try await send(request)
    }
}
