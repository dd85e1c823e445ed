import ArgumentParser
import VikDB
import VikWire

/// Checks that the flags make sense together.
extension Flags {
    func validate() throws {
        if version { return }
        try replication.check()
        try api.check()
        try timing.check()
        try storage.directories.check()
    }
}

extension ReplicationFlags {
    fileprivate func check() throws {
        if cluster != nil, join != nil {
            throw ValidationError(
                "-cluster and -join are both given: -cluster founds a new cluster, -join joins a running one"
            )
        }
        if nodeID != nil, cluster == nil, join == nil {
            throw ValidationError(
                "-node-id is given without -cluster or -join: add one of them, or omit -node-id to run standalone")
        }
        if nodeID == nil, cluster != nil {
            throw ValidationError(
                "-cluster is given without -node-id: give both for a cluster, or neither to run standalone")
        }
        if nodeID == nil, join != nil {
            throw ValidationError("-join is given without -node-id, which identifies the new member")
        }
        if let cluster, let stranger = bootstrapWithout.joined().first(where: { !cluster.contains($0) }) {
            throw ValidationError("-bootstrap-without \(stranger) is not an entry in -cluster")
        }
        if cluster == nil, !bootstrapWithout.isEmpty { throw ValidationError("-bootstrap-without needs -cluster") }
        if nodeID == nil {
            if advertiseReplication != nil { throw ValidationError("-advertise-replication needs -cluster or -join") }
            if clusterSecretFile != nil { throw ValidationError("-cluster-secret-file needs -cluster or -join") }
            if peerCertFile != nil { throw ValidationError("-peer-cert-file needs -cluster or -join") }
            if newAddresses != nil { throw ValidationError("-new-addresses needs -cluster or -join") }
        }
        guard (peerCertFile == nil) == (peerKeyFile == nil) else {
            throw ValidationError("-peer-cert-file and -peer-key-file must be given together")
        }
        if peerCertFile == nil, peerCAFile != nil {
            throw ValidationError("-peer-ca-file needs -peer-cert-file and -peer-key-file")
        }
        if peerCertFile != nil, peerCAFile == nil, clusterSecretFile == nil {
            throw ValidationError(
                "-peer-cert-file alone does not authenticate peers: also give -peer-ca-file or -cluster-secret-file")
        }
        try validatePlainPeers()
    }

    private func validatePlainPeers() throws {
        if acceptPlainPeers != nil, clusterSecretFile == nil, peerCAFile == nil {
            throw ValidationError(
                "-accept-plain-peers needs -cluster-secret-file or -peer-ca-file: without them no peer encrypts")
        }
        if acceptPlainPeers == .proved, clusterSecretFile == nil {
            throw ValidationError("-accept-plain-peers proved needs -cluster-secret-file, to check the peers' proofs")
        }
        guard requireSecurePeers, nodeID != nil else { return }
        if clusterSecretFile == nil, peerCAFile == nil {
            throw ValidationError(
                "-require-secure-peers needs -cluster-secret-file or -peer-ca-file: vikdb secret prints a secret")
        }
        if acceptPlainPeers != nil {
            throw ValidationError("-require-secure-peers and -accept-plain-peers contradict each other")
        }
    }
}

extension APIFlags {
    fileprivate func check() throws {
        guard (tlsCertFile == nil) == (tlsKeyFile == nil) else {
            throw ValidationError("-tls-cert-file and -tls-key-file must be given together")
        }
        if tlsCertFile == nil, tlsClientCAFile != nil {
            throw ValidationError("-tls-client-ca-file needs -tls-cert-file and -tls-key-file")
        }
        if auditWrites, auditLog == nil { throw ValidationError("-audit-writes needs -audit-log") }
    }
}

extension TimingFlags {
    fileprivate func check() throws {
        // A leader must be able to miss a heartbeat without losing its leadership.
        guard electionTimeout.lowerBound >= 2 * heartbeat else {
            throw ValidationError(
                "-election-timeout \(electionTimeout.lowerBound)-\(electionTimeout.upperBound) is too short for "
                    + "-heartbeat \(heartbeat): its lower bound must be at least twice as long")
        }
    }
}

extension DataDirectoryFlags {
    fileprivate func check() throws {
        guard walPath != sstableDir else {
            throw ValidationError("-wal-path and -sstable-dir are both \(walPath): they must be different directories")
        }
    }
}
