extension VikClient {
    /// How far the archive of `vikdb backup -follow` is behind, according to one node.
    public struct ArchiveStatus: Hashable, Sendable {
        /// The newest state that can be restored; 0 if the archive has lost files and is not repaired yet.
        public let version: UInt64
        /// The age of the oldest write that is not archived; zero if there is none.
        public let lag: Duration
        /// The age of the newest full backup; nil if it is unknown.
        public let fullBackupAge: Duration?
        /// How long ago the next full backup was due; zero if it is not. An idle cluster needs none.
        public let fullBackupOverdue: Duration
    }

    /// Nil if no archiver has reported.
    public func archiveStatus() async throws -> ArchiveStatus? { try await archiveState().status }

    /// - Returns: also the age of a restored cluster that has no archiver, although its origin had one.
    package func archiveState() async throws -> (status: ArchiveStatus?, unarchivedSeconds: UInt64?) {
        struct Body: Decodable {
            struct Archive: Decodable {
                let index: UInt64
                let lagSeconds: UInt64
                let fullBackupAgeSeconds: UInt64?
                let fullBackupOverdueSeconds: UInt64?
            }

            let archive: Archive?
            let unarchivedSeconds: UInt64?
        }
        let body: Body = try await send(APIRequest(.get, "/cluster/archive"), for: Body.self)
        let status: ArchiveStatus? = body.archive.map {
            ArchiveStatus(
                version: $0.index, lag: .seconds($0.lagSeconds),
                fullBackupAge: $0.fullBackupAgeSeconds.map(Duration.seconds),
                fullBackupOverdue: .seconds($0.fullBackupOverdueSeconds ?? 0))
        }
        return (status, body.unarchivedSeconds)
    }

    /// Tells the nodes that the archiver was stopped for good, so that they no longer report a lag. It is for admins.
    public func stopMonitoringArchive() async throws {
        var request = APIRequest(.delete, "/cluster/archive")
        request.mayRepeat = true
        try await send(request)
    }
}
