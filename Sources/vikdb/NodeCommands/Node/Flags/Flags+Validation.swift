import ArgumentParser
import VikPlatform
import VikTransport
import VikWire

/// Checks that the flags make sense together.
extension Flags {
    func validate() throws {
        if version { return }
        try validateMembership()
        try validatePeerCertificate()
        try validatePlainPeers()
        try validateAPI()
        try timing.check()
        try directories.check()
    }

    private func validateMembership() throws {
        if main.cluster != nil, main.join != nil {
            throw ValidationError(
                "-cluster and -join are both given: -cluster founds a new cluster, -join joins a running one"
            )
        }
        if main.nodeID != nil, main.cluster == nil, main.join == nil {
            throw ValidationError(
                "-node-id is given without -cluster or -join: add one of them, or omit -node-id to run standalone")
        }
        if main.nodeID == nil, main.cluster != nil {
            throw ValidationError(
                "-cluster is given without -node-id: give both for a cluster, or neither to run standalone")
        }
        if main.nodeID == nil, main.join != nil {
            throw ValidationError("-join is given without -node-id, which identifies the new member")
        }
        if let cluster = main.cluster {
            for absent in replication.bootstrapWithout.joined() where !cluster.contains(absent) {
                throw ValidationError("-bootstrap-without \(absent) is not an entry in -cluster")
            }
        }
        if main.nodeID == nil, !replication.bootstrapWithout.isEmpty {
            throw ValidationError("-bootstrap-without needs -cluster")
        }
        if main.nodeID == nil {
            if replication.advertiseReplication != nil {
                throw ValidationError("-advertise-replication needs -cluster or -join")
            }
            if main.clusterSecretFile != nil { throw ValidationError("-cluster-secret-file needs -cluster or -join") }
            if security.peerCertFile != nil { throw ValidationError("-peer-cert-file needs -cluster or -join") }
            if replication.newAddresses != nil { throw ValidationError("-new-addresses needs -cluster or -join") }
        }
    }

    private func validatePeerCertificate() throws {
        guard (security.peerCertFile == nil) == (security.peerKeyFile == nil) else {
            throw ValidationError("-peer-cert-file and -peer-key-file must be given together")
        }
        if security.peerCertFile == nil, security.peerCAFile != nil {
            throw ValidationError("-peer-ca-file needs -peer-cert-file and -peer-key-file")
        }
        if security.peerCertFile != nil, security.peerCAFile == nil, main.clusterSecretFile == nil {
            throw ValidationError(
                "-peer-cert-file alone does not authenticate peers: also give -peer-ca-file or -cluster-secret-file")
        }
    }

    private func validatePlainPeers() throws {
        if security.acceptsPlainPeers, main.clusterSecretFile == nil, security.peerCAFile == nil {
            throw ValidationError(
                "-accept-plain-peers needs -cluster-secret-file or -peer-ca-file: without them no peer encrypts")
        }
        guard security.requireSecurePeers, main.nodeID != nil else { return }
        if main.clusterSecretFile == nil, security.peerCAFile == nil {
            throw ValidationError(
                "-require-secure-peers needs -cluster-secret-file or -peer-ca-file: vikdb secret prints a secret")
        }
        if security.acceptsPlainPeers {
            throw ValidationError("-require-secure-peers and -accept-plain-peers contradict each other")
        }
    }

    private func validateAPI() throws {
        guard (main.tlsCertFile == nil) == (main.tlsKeyFile == nil) else {
            throw ValidationError("-tls-cert-file and -tls-key-file must be given together")
        }
        if main.tlsCertFile == nil, security.tlsClientCAFile != nil {
            throw ValidationError("-tls-client-ca-file needs -tls-cert-file and -tls-key-file")
        }
        if logging.auditWrites, logging.auditLog == nil { throw ValidationError("-audit-writes needs -audit-log") }
    }
}

extension TimingFlags {
    fileprivate func check() throws {
        // A leader must be able to miss a heartbeat without losing its leadership.
        guard electionTimeout.lowerBound >= 2 * heartbeat else {
            let range = "\(electionTimeout.lowerBound.milliseconds)-\(electionTimeout.upperBound.milliseconds)"
            throw ValidationError(
                "-election-timeout \(range) is too short for "
                    + "-heartbeat \(heartbeat.milliseconds): its lower bound must be at least twice as long")
        }
    }
}

extension DataDirectories {
    fileprivate func check() throws {
        guard walPath != sstableDir else {
            throw ValidationError("-wal-path and -sstable-dir are both \(walPath): they must be different directories")
        }
    }
}
