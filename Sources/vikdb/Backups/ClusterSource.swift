import NIOCore
import Synchronization
import VikClient
import VikDB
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

    /// - Parameters:
    ///   - silence: how long a node may be silent during a backup.
    ///   - rate: the bytes per second of a backup.
    init(_ db: VikClient, silence: Duration, rate: Int?) {
        (self.db, self.silence, self.rate) = (db, silence, rate)
    }

    func entries(after index: LogIndex?) throws(ArchiveError) -> (page: EntryRun, newest: LogIndex)? {
        // A linearizable read waits for the writes in flight, so under load it would fetch more slowly than clients
        // write. Any node's entries are committed; only the claim that there are no more needs a majority.
        if isBehind.load(ordering: .relaxed), let result = try entries(after: index, .stale),
            result.page.last.index < result.newest
        {
            return result
        }
        let result = try entries(after: index, .linearizable)
        isBehind.store(result.map { $0.page.last.index < $0.newest } ?? false, ordering: .relaxed)
        return result
    }

    private func entries(after index: LogIndex?, _ consistency: ReadConsistency) throws(ArchiveError)
        -> (page: EntryRun, newest: LogIndex)?
    {
        let position = index.map { "&after=\($0)" } ?? ""
        var request = APIRequest(.get, "/cluster/log?consistency=\(consistency.rawValue)\(position)")
        request.readsHistory = true
        let response = try send(request, accepting: [200, 410])
        guard response.status == 200 else { return nil }
        do throws(WireError) {
            guard let newest = response.index else { throw .invalid("no Vik-Index") }
            return (try EntryRun(from: response.body), LogIndex(rawValue: newest))
        } catch {
            throw .cluster("a node's log cannot be read: \(error.asReasonAboutRun)")
        }
    }

    func backup() throws(ArchiveError) -> ArchiveStorage.Bytes {
        let (targets, first) = (db.endpoints, backupCount.add(1, ordering: .relaxed).oldValue)
        var reasons: [String] = []
        for target in targets.indices.map({ targets[(first + $0) % targets.count] }) {
            let limits = (min(BackupDownload.shortSilence.atFirst, silence), silence)
            do throws(BackupDownload.Failure) {
                let download = try BackupDownload(from: target, db, limits, .linearizable, rate: rate)
                return { () throws(ArchiveError) in
                    do throws(CommandFailure) {
                        return try download.next()
                    } catch {
                        throw .cluster(error.sentence)
                    }
                }
            } catch {
                reasons.append(error.cause.sentence)
            }
        }
        throw .cluster(reasons.joined(separator: "; "))
    }

    func archivedIndex() throws(ArchiveError) -> LogIndex? {
        do {
            return try blockingWait { [db] in try await db.archiveStatus() }.map { LogIndex(rawValue: $0.version) }
        } catch {
            throw .cluster((error as? VikError)?.message ?? "\(error)")
        }
    }

    func send(_ report: ArchiveReport) throws(ArchiveError) {
        let query = "cluster=\(report.cluster)&through=\(report.index)"
        let due = report.backup.nextDue.map { "&backup_due=\($0)" } ?? ""
        let backup = "&backup=\(report.backup.index)&backup_time=\(report.backup.time)\(due)"
        guard try put(query + backup, accepting: [200] + Self.unsupported) != 200 else { return }
        try put(query, accepting: [200])
    }

    func withdrawReports(of cluster: ClusterID) throws(ArchiveError) {
        try put("cluster=\(cluster)&through=0&lost=true", accepting: [200] + Self.unsupported)
    }

    /// What a node before 0.6.0, and a cluster below level 12, respond to the newer parameters of a report.
    private static let unsupported: [Int] = [400, 501]

    /// - Returns: the status.
    @discardableResult
    private func put(_ query: String, accepting statuses: [Int]) throws(ArchiveError) -> Int {
        var request = APIRequest(.put, "/cluster/archive?" + query)
        request.mayRepeat = true
        return try send(request, accepting: statuses).status
    }

    private func send(_ request: APIRequest, accepting statuses: [Int]) throws(ArchiveError) -> APIResponse {
        let response: APIResponse
        do {
            response = try blockingWait { [db] in try await db.response(to: request) }
        } catch {
            throw .cluster((error as? VikError)?.message ?? "\(error)")
        }
        guard !statuses.contains(response.status) else { return response }
        // This machine may be an admin only to another node, and that one may run a newer version.
        db.moveOn()
        guard response.status != 404 else {
            throw .cluster("a node has no continuous backup; upgrade all members to 0.5.0 or later")
        }
        throw .cluster(response.refusal?.error ?? "the node responded with status \(response.status)")
    }
}
