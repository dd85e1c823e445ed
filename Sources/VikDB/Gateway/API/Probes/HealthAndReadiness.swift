import NIOCore
import VikWire

/// The responses to `/livez` and `/readyz`: one line for each check, and whether all of them passed.
struct ProbeText {
    private(set) var text = ""
    private(set) var isPassed = true

    /// Whether the process should keep running: it has not failed, and its loop runs.
    static func live(_ status: NodeStatus) -> ProbeText {
        running(status, silence: status.silence(pastMilliseconds: NodeStatus.maxSilenceMilliseconds))
    }

    private static func running(_ status: NodeStatus, silence: String?) -> ProbeText {
        var probe = ProbeText()
        let trouble = status.failure ?? silence
        probe.check("running", trouble == nil, trouble ?? "")
        return probe
    }

    /// Whether clients should be sent here: the node serves reads and knows where writes go.
    ///
    /// - Parameter allowsFullDisk: whether it is enough that the node serves reads, renewals and deletes.
    static func ready(_ status: NodeStatus, allowsFullDisk: Bool = false) -> ProbeText {
        var probe = running(status, silence: status.silence())
        probe.check("member", status.trouble == nil, status.trouble ?? "")
        probe.check("leader", status.leaderID != nil || !status.isReplicated, "no leader is known")
        let full = "the disk is full, writes are refused" + (status.refusedFile.map { ": no room for \($0)" } ?? "")
        let disk = status.isDiskFull && !allowsFullDisk ? full : status.diskStall
        probe.check("disk", disk == nil, disk ?? "")
        let applied =
            status.incomingSnapshotPercent.map { "receiving a snapshot: \($0) %" } ?? status.applyStall
            ?? (status.isCatchingUp ? "no leader has confirmed yet that nothing is missing here" : nil)
        probe.check("applied", applied == nil, applied ?? "")
        let othersFull = "the disks of too many other members are full, writes are refused"
        let majority = status.isMajorityFull && !allowsFullDisk ? othersFull : status.commitStall
        probe.check("majority", majority == nil, majority ?? "")
        return probe
    }

    private mutating func check(_ name: String, _ isPassed: Bool, _ reason: String) {
        text += isPassed ? "ok \(name)\n" : "failed \(name): \(reason)\n"
        if !isPassed { self.isPassed = false }
    }
}

extension Response {
    static func health(_ status: NodeStatus) -> Response {
        let trouble = status.complaint
        var response = Response(trouble == nil ? .ok : .serviceUnavailable, bodyCapacity: 256)
        response.write(trouble == nil ? #"{"status":"healthy""# : #"{"status":"unhealthy""#)
        response.write(#","memtable_size":"#)
        response.write(UInt64(status.memtableBytes))
        response.write(#","wal_size":"#)
        response.write(status.logBytes)
        response.write(#","sstable_count":"#)
        response.write(UInt64(status.tableCount))
        response.writeHistory(of: status)
        response.write(#","role":"#)
        response.writeQuoted(status.isReplicated ? status.role.rawValue : "single-node")
        // For etcd's clients and probes.
        response.write(trouble == nil ? #","health":"true""# : #","health":"false""#)
        if let trouble {
            response.write(#","error":"#)
            response.writeQuoted(trouble)
        }
        response.write("}")
        return response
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
