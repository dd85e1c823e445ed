import NIOCore
import VikTestSupport
import VikWire

/// A client that follows the log at any node and reports its position, as an archiver does. Every entry must be the
/// committed one. Bound to its workload.
final class LogClient {
    private unowned let workload: HTTPWorkload
    private var position: LogIndex?

    init(_ workload: HTTPWorkload) {
        self.workload = workload
    }

    func next() {
        workload.after(0...400_000) { [self] in fetch() }
    }

    private func fetch() {
        let target = "/cluster/log?consistency=linearizable" + (position.map { "&after=\($0)" } ?? "")
        let call = HTTPCall("GET", target)
        let floor = workload.acknowledged
        workload.call(call, at: workload.anyNode()) { [self] response in
            if response?.status == 410 { position = nil }
            guard let response, response.status == 200 else { return next() }
            guard let page = try? EntryRun(from: ByteBuffer(bytes: response.bytes)),
                let newest = response.header("Vik-Index").flatMap({ LogIndex($0) })
            else { return workload.fail(call, response, "that does not decode") }
            let oracle = workload.simulation.oracle
            guard newest >= floor, page.previous.index == position ?? newest,
                !page.isEmpty || page.last.index == newest,
                page.previous.term == oracle.committedEntry(at: page.previous.index)?.term,
                page.entries.allSatisfy({ $0 == oracle.committedEntry(at: $0.index) })
            else { return workload.fail(call, response, "that differs from the committed log") }
            workload.simulation.coverage[.logPages] += 1
            position = page.last.index
            if workload.chance(30) { report(page) } else { next() }
        }
    }

    private func report(_ page: EntryRun) {
        let target = "/cluster/archive?cluster=\(page.clusterID)&through="
        let index = page.last.index
        let call =
            switch index.rawValue % 4 {
            case 0: HTTPCall("PUT", target + "0&lost=true")
            case 1: HTTPCall("PUT", target + "\(index)&backup=\(index)&backup_time=1800000000")
            default: HTTPCall("PUT", target + "\(index)")
            }
        workload.call(call, at: workload.anyNode()) { [self] response in
            if response?.status == 409 { workload.fail(call, response, "for its own log") }
            if response?.status == 200 { workload.simulation.coverage[.archiveReports] += 1 }
            next()
        }
    }
}
