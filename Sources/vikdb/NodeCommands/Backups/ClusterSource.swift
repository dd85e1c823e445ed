import NIOCore
import Synchronization
import VikClient
import VikClientCommands
import VikService
import VikStoreTools
import VikWire

/// An archiver's requests to the nodes.
final class ClusterSource: ArchiveSource {
    private let db: VikClient
    private let silence: Duration
    private let rate: Int?
    /// Backups start at each node in turn, so that one which always fails halfway cannot prevent them.
    private let backupCount: Atomic<Int> = Atomic(0)
    /// Whether the last page ended before its node's log did.
    private let isBehind: Atomic<Bool> = Atomic(false)
    /// The cluster of the last page that was accepted.
    private let cluster = Mutex(ClusterID.zero)

    /// - Parameters:
    ///   - silence: how long a node may be silent during a backup.
    ///   - rate: the bytes per second of a backup.
    init(_ db: VikClient, silence: Duration, rate: Int?) {
        self.db = db
        self.silence = silence
        self.rate = rate
    }

    func entries(after index: LogIndex?) throws(ArchiveError) -> (page: EntryRun, newest: LogIndex)? {
        // A linearizable read waits for the writes in flight, so under load it would fetch more slowly than clients
        // write. Any node's entries are committed; only the claim that there are no more needs a majority.
        if isBehind.load(ordering: .relaxed) {
            let stale = try entries(after: index, .stale)
            if Self.hasMoreEntries(stale) { return stale }
        }
        let result = try entries(after: index, .linearizable)
        isBehind.store(Self.hasMoreEntries(result), ordering: .relaxed)
        return result
    }

    /// Whether there is a page, and its node has entries after it.
    private static func hasMoreEntries(_ result: (page: EntryRun, newest: LogIndex)?) -> Bool {
        guard let result else { return false }
        return result.page.last.index < result.newest
    }

    /// Nil if every node responds with 410, because none has those entries any more.
    private func entries(after index: LogIndex?, _ consistency: ReadConsistency) throws(ArchiveError)
        -> (page: EntryRun, newest: LogIndex)?
    {
        let position = index.map { "&after=\($0)" } ?? ""
        var request = APIRequest(.get, "/cluster/log?consistency=\(consistency.rawValue)\(position)")
        request.readsHistory = true
        let response = try send(request, accepting: [200, 410])
        guard response.status == 200 else { return nil }
        let result: (page: EntryRun, newest: LogIndex)
        do throws(WireError) {
            guard let newest = response.index else { throw .invalid("no Vik-Index") }
            result = (try EntryRun(from: response.body), LogIndex(rawValue: newest))
        } catch {
            throw .cluster("a node's log cannot be read: \(error.asReasonAboutRun)")
        }
        try follow(result.page.clusterID)
        return result
    }

    /// Machines that were taken for lost may still serve at some endpoints.
    private func follow(_ next: ClusterID) throws(ArchiveError) {
        try cluster.withLock { current throws(ArchiveError) in
            guard !current.succeeds(next) else {
                db.moveOn()
                throw .cluster(
                    "a node still serves cluster \(next), which \(current) has replaced. Stop that node "
                        + "or, if the recovery was reversed, restart the archiver")
            }
            current = next
        }
    }

    /// Tries each node once. The archiver's own schedule retries later.
    func backup() throws(ArchiveError) -> ArchiveStorage.Bytes {
        let targets = db.endpoints
        let first = backupCount.add(1, ordering: .relaxed).oldValue
        let limits = (atFirst: min(BackupDownload.shortSilence.atFirst, silence), later: silence)
        var reasons: [String] = []
        for offset in targets.indices {
            let target = targets[(first + offset) % targets.count]
            do throws(BackupDownload.Failure) {
                return Self.bytes(of: try BackupDownload(from: target, db, limits, .linearizable, rate: rate))
            } catch {
                reasons.append(error.cause.sentence)
            }
        }
        throw .cluster(reasons.joined(separator: "; "))
    }

    private static func bytes(of download: BackupDownload) -> ArchiveStorage.Bytes {
        { () throws(ArchiveError) in
            do throws(CommandFailure) {
                return try download.next()
            } catch {
                throw .cluster(error.sentence)
            }
        }
    }

    func archivedIndex() throws(ArchiveError) -> LogIndex? {
        guard let status = try call({ try await $0.archiveStatus() }) else { return nil }
        return LogIndex(rawValue: status.version)
    }

    func send(_ report: ArchiveReport) throws(ArchiveError) {
        let query = "cluster=\(report.cluster)&through=\(report.index)"
        let due = report.backup.nextDue.map { "&backup_due=\($0)" } ?? ""
        let backup = "&backup=\(report.backup.index)&backup_time=\(report.backup.time)\(due)"
        let status = try put(query + backup, accepting: [200, Self.notEnabled])
        // An older cluster still takes the report without the details of the backup.
        if status == Self.notEnabled { try put(query, accepting: [200]) }
    }

    func withdrawReports(of cluster: ClusterID) throws(ArchiveError) {
        try put("cluster=\(cluster)&through=0&lost=true", accepting: [200, Self.notEnabled])
    }

    /// What a cluster below level 12 responds to the newer parameters of a report.
    private static let notEnabled: Int = 501

    /// - Returns: the status.
    @discardableResult
    private func put(_ query: String, accepting statuses: [Int]) throws(ArchiveError) -> Int {
        var request = APIRequest(.put, "/cluster/archive?" + query)
        request.mayRepeat = true
        return try send(request, accepting: statuses).status
    }

    private func send(_ request: APIRequest, accepting statuses: [Int]) throws(ArchiveError) -> APIResponse {
        let response = try call { try await $0.response(to: request) }
        if statuses.contains(response.status) { return response }
        // This machine may be an admin only to another node, and that one may run a newer version.
        db.moveOn()
        let isFromNode = response.rejection != nil
        if isFromNode, response.status == 404 {
            throw .cluster("a node has no continuous backup; upgrade all members to 0.5.0 or later")
        }
        throw .cluster(VikError(response, toWrite: false).messageWithFlags)
    }

    /// Runs a request of the client, and waits for its result.
    private func call<Value: Sendable>(_ request: @escaping @Sendable (VikClient) async throws -> Value)
        throws(ArchiveError) -> Value
    {
        do {
            return try blockingWait { [db] in try await request(db) }
        } catch let error as VikError {
            throw .cluster(error.messageWithFlags)
        } catch {
            throw .cluster("\(error)")
        }
    }
}
