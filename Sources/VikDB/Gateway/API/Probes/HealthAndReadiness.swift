import NIOCore
import VikService
import VikWire

/// The responses to `/livez` and `/readyz`: one line for each check, and whether all of them passed.
package struct ProbeText {
    private(set) var text = ""
    package private(set) var isPassed = true

    /// Whether the process should keep running: it has not failed, and its loop runs.
    package static func live(_ status: NodeStatus) -> ProbeText {
        running(status, silence: status.silence(past: NodeStatus.maxSilence))
    }

    private static func running(_ status: NodeStatus, silence: String?) -> ProbeText {
        var probe = ProbeText()
        probe.check("running", failure: status.failure ?? silence)
        return probe
    }

    /// Whether clients should be sent here: the node serves reads and knows where writes go.
    ///
    /// - Parameter allowsFullDisk: whether it is enough that the node serves reads, renewals and deletes.
    package static func ready(_ status: NodeStatus, allowsFullDisk: Bool = false) -> ProbeText {
        var probe = running(status, silence: status.silence())
        probe.check("member", failure: status.trouble)
        let lacksLeader = status.isReplicated && status.leaderID == nil
        probe.check("leader", failure: lacksLeader ? "no leader is known" : nil)
        probe.check("disk", failure: diskFailure(status, allowsFullDisk: allowsFullDisk))
        probe.check("applied", failure: applyFailure(status))
        let othersFull = "the disks of too many other members are full, writes are refused"
        let failsForSpace = status.isMajorityFull && !allowsFullDisk
        probe.check("majority", failure: failsForSpace ? othersFull : status.commitStall)
        return probe
    }

    private static func diskFailure(_ status: NodeStatus, allowsFullDisk: Bool) -> String? {
        guard status.isDiskFull, !allowsFullDisk else { return status.diskStall }
        let full = "the disk is full, writes are refused"
        guard let file = status.rejectedFile else { return full }
        return "\(full): no room for \(file)"
    }

    private static func applyFailure(_ status: NodeStatus) -> String? {
        if let percent = status.incomingSnapshotPercent { return "receiving a snapshot: \(percent) %" }
        if let stall = status.applyStall { return stall }
        return status.isCatchingUp ? "this node has not caught up with a leader yet" : nil
    }

    /// - Parameter failure: why the check has failed, or nil if it has passed.
    private mutating func check(_ name: String, failure: String?) {
        if let failure {
            text += "failed \(name): \(failure)\n"
            isPassed = false
        } else {
            text += "ok \(name)\n"
        }
    }
}

extension Response {
    static func health(_ status: NodeStatus) -> Response {
        // A new leader is published at once, but the end of the stall only after the next tick.
        let electionStall = status.leaderID == nil ? status.electionStall : nil
        let error = status.complaint ?? electionStall
        let isHealthy = error == nil
        return .json(isHealthy ? .ok : .serviceUnavailable, capacity: 256) { json in
            json.field("status", isHealthy ? "healthy" : "unhealthy")
            json.field("memtable_size", status.memtableBytes)
            json.field("wal_size", status.logBytes)
            json.field("sstable_count", status.tableCount)
            json.writeHistory(of: status)
            json.field("role", status.isReplicated ? status.role.rawValue : "single-node")
            // etcd's clients and probes expect this field, as a string.
            json.field("health", isHealthy ? "true" : "false")
            json.field("error", ifPresent: error)
            json.field("token_mode", ifPresent: status.tokenMode?.name)
            json.writeWarnings(of: status)
        }
    }

    static func live(_ status: NodeStatus) -> Response {
        let probe = ProbeText.live(status)
        var response = lines(probe.text, isGood: probe.isPassed)
        response.level = status.level
        return response
    }

    static func ready(_ status: NodeStatus, allowsFullDisk: Bool) -> Response {
        let probe = ProbeText.ready(status, allowsFullDisk: allowsFullDisk)
        return lines(probe.text, isGood: probe.isPassed)
    }
}
