# Alert rules for Prometheus.
#
# severity=page     clients are affected, data is at risk, or the next failure stops the cluster: act now
# severity=warning  act within a day
#
# The job must be named "vikdb". If one Prometheus watches several clusters, give the targets of each their own value of
# the label "cluster", as in prometheus.yaml. The annotation "runbook" names a document of VikDB and a section in it.
groups:
  - name: vikdb
    rules:
      # A hung node keeps reporting its last role, so it does not count.
      - alert: VikDBNoLeader
        expr: |
          (
            sum by (cluster) (vikdb_is_leader * (vikdb_loop_silence_seconds < bool 5))
              or 0 * sum by (cluster) (up{job="vikdb"})
          ) == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no leader: all writes fail"
          description: >-
            Start the nodes that are down: a majority of the voters must be up and able to reach each other. If all
            nodes are up, their logs say why they cannot connect. If a majority is lost for good, see
            docs/disaster-recovery.md, "A lost majority".
          runbook: 'docs/runbook.md, "Connections between nodes"'

      - alert: VikDBTwoLeaders
        expr: sum by (cluster) (vikdb_is_leader * (vikdb_loop_silence_seconds < bool 5)) > 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "Cluster {{ $labels.cluster }} has {{ $value }} leaders"
          description: >-
            A stale leader steps down within seconds, so these are separate clusters. Compare /cluster/members of
            all nodes. Stop those that were started with other directories or another -cluster, and keep their data
            until you know which writes they took. If the clusters are meant to be separate, give each its own label
            "cluster" in Prometheus.
          runbook: 'docs/runbook.md, "Members and leadership"'

      - alert: VikDBNodeDown
        expr: up{job="vikdb"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is down"
          description: >-
            Start it again. If it does not stay up, the last line of its log says why. If its disk or machine is lost,
            replace it.
          runbook: 'docs/runbook.md, "Fatal errors"'

      # Only the leader knows its followers. A cluster tolerates the loss of half its voting followers, rounded down.
      # Learners do not count.
      - alert: VikDBNoFaultTolerance
        expr: |
          count by (cluster) (vikdb_follower_last_contact_seconds > 5 unless vikdb_follower_is_voter == 0)
            >= floor(max by (cluster) (count by (cluster, instance) (
              vikdb_follower_last_contact_seconds unless vikdb_follower_is_voter == 0)) / 2)
        for: 15m
        labels:
          severity: page
        annotations:
          summary: "Cluster {{ $labels.cluster }} is missing {{ $value }} of its voters: the next failure stops it"
          description: >-
            Bring the missing voters back, or replace them. Do not restart other nodes meanwhile. The leader's
            /cluster/members shows who is missing.
          runbook: 'docs/members.md, "Add or replace a machine"'

      - alert: VikDBNodeHangs
        expr: vikdb_loop_silence_seconds > 2
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has hung for {{ $value | humanizeDuration }}"
          description: >-
            Check the machine's disk and load, then restart the node. If both are fine, keep the node's log and report a
            bug.
          runbook: 'docs/operations.md, "A slow or failed disk"'

      - alert: VikDBDiskHangs
        expr: vikdb_log_write_out_seconds > 2
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "The log disk of {{ $labels.instance }} has not responded for {{ $value | humanizeDuration }}"
          description: >-
            The node acknowledges nothing meanwhile. Check the -wal-path disk. If it does not recover, replace it and
            follow the procedure for a lost disk.
          runbook: 'docs/operations.md, "A slow or failed disk"'

      - alert: VikDBNodeStalled
        expr: max without (lane) (vikdb_lane_stall_seconds{lane!="log"}) > 5
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "A job of {{ $labels.instance }} has made no progress for {{ $value | humanizeDuration }}"
          description: >-
            The node is not ready, and does not lead if another can. Check the -sstable-dir disk. If it does not
            recover, replace it and follow the procedure for a lost disk.
          runbook: 'docs/operations.md, "A slow or failed disk"'

      - alert: VikDBNodeCutOff
        expr: |
          vikdb_has_leader == 0
            and on (cluster) sum by (cluster) (vikdb_is_leader) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot find the cluster's leader"
          description: >-
            Its log or the "member" check of its /readyz says why: it is waiting to be added, was removed, is being
            rejected, or cannot connect.
          runbook: 'docs/runbook.md, "Connections between nodes"'

      - alert: VikDBApplyBehind
        expr: vikdb_apply_behind_seconds > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind in applying writes"
          description: >-
            Its reads time out. The load is too high for the -sstable-dir disk: check what else uses that disk, or
            move the node to a faster one.
          runbook: 'docs/runbook.md, "Disk and engine"'

      # A peer without any working link is down or cut off, which has its own alerts.
      - alert: VikDBLinkBroken
        expr: |
          vikdb_peer_connected{direction="outgoing"} == 0
            and on (cluster, node_id) max by (cluster, node_id) (vikdb_peer_connected) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.node_id }}, which is running"
          description: >-
            The next failure or restart may stop the cluster. vikdb status names the address and the likely cause,
            usually a firewall. Restart no node until vikdb health -links passes.
          runbook: 'docs/runbook.md, "Connections between nodes"'

      # If a node is down, that is the cause, and has its own alert.
      - alert: VikDBFollowerSilent
        expr: |
          vikdb_follower_last_contact_seconds > 5
            unless on (cluster) up{job="vikdb"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader has not heard from {{ $labels.node_id }} for {{ $value | humanizeDuration }}"
          description: >-
            All monitored nodes are up, so the connection is at fault. The logs of {{ $labels.node_id }} and of
            the leader, {{ $labels.instance }}, say why. If that member is gone for good, remove it.
          runbook: 'docs/runbook.md, "Connections between nodes"'

      # A new leader cannot know how far behind a silent follower is.
      - alert: VikDBFollowerLags
        expr: vikdb_follower_lag_entries > 100000 unless vikdb_follower_last_contact_seconds > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node_id }} is {{ $value | humanize }} entries behind the leader"
          description: >-
            If "snapshot_percent" in /cluster/members of {{ $labels.instance }} grows, a snapshot is in progress: wait.
            Otherwise the disk or the network of {{ $labels.node_id }} is too slow for the load.
          runbook: 'docs/runbook.md, "Disk and engine"'

      - alert: VikDBDiskFull
        expr: vikdb_disk_full == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: the node rejects writes"
          description: >-
            Free space outside -wal-path and -sstable-dir, or enlarge the volume. The node resumes within a second or
            two. Single keys can still be deleted.
          runbook: 'docs/operations.md, "A full disk"'

      - alert: VikDBDiskLow
        expr: vikdb_disk_free_bytes < 1e9
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left"
          description: >-
            Writes are rejected once the reserve is reached, 292 MiB by default. Free space outside -wal-path and
            -sstable-dir, or enlarge the volume.
          runbook: 'docs/operations.md, "A full disk"'

      # Merges use space temporarily, so the trend must persist.
      - alert: VikDBDiskFullSoon
        expr: predict_linear(vikdb_disk_free_bytes[1h], 24 * 3600) < 3e8
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: >-
            Enlarge the volume, or delete keys that are no longer needed. POST /maintenance/merge immediately reclaims
            the space of deleted and overwritten keys.
          runbook: 'docs/operations.md, "Space"'

      - alert: VikDBWritesStall
        expr: rate(vikdb_write_slowdown_seconds_total[5m]) + rate(vikdb_write_stall_seconds_total[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} throttles writes {{ $value | humanizePercentage }} of the time"
          description: >-
            Flushes and merges cannot keep up with the writes. Check what else uses the -sstable-dir disk, use a
            faster one, or raise -memtable-max-size if the load comes in bursts.
          runbook: 'docs/runbook.md, "Disk and engine"'

      - alert: VikDBPeerViolation
        expr: increase(vikdb_peer_violations_total[1h]) > 0
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} caught a member violating Raft's rules"
          description: >-
            Do not restart or wipe anything yet. The log of {{ $labels.instance }} names the member. Look for a disk
            that lost data or was rolled back, or for two processes with copies of one store.
          runbook: 'docs/runbook.md, "Members and leadership"'

      - alert: VikDBFilesDamaged
        expr: vikdb_check_damaged_files > 0
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has damaged files"
          description: >-
            Do not restart any node yet, and run vikdb verify. If only history is affected, the node needs no new store:
            inspect its disk, then wait or run vikdb history -forget. Otherwise it may not start again: take a backup
            from an intact node, and then replace the damaged stores one at a time.
          runbook: 'docs/disaster-recovery.md, "Damaged stores"'

      # A node that has just restarted does not know of a difference yet.
      - alert: VikDBCopiesDiffer
        expr: max by (cluster) (vikdb_check_differing_members) > 0
        labels:
          severity: page
        annotations:
          summary: "The members of cluster {{ $labels.cluster }} hold different data"
          description: >-
            Reads may differ between nodes, and a lock may have two holders. Wipe nothing: the majority need not be
            right. vikdb status shows which nodes agree.
          runbook: 'docs/disaster-recovery.md, "Copies that differ"'

      # The delay lets the check finish that begins when an upgrade ends, or when checks are turned on.
      - alert: VikDBCheckOverdue
        expr: vikdb_check_overdue_seconds > 2 * 86400
        for: 12h
        labels:
          severity: warning
        annotations:
          summary: "A check of {{ $labels.instance }} has been overdue for {{ $value | humanizeDuration }}"
          description: >-
            Damage would go unnoticed. Run vikdb verify, which says why a node is not checked, and make sure that all
            nodes have the same -check-every.
          runbook: 'docs/operations.md, "Checking the copies"'

      - alert: VikDBSnapshotsRepeated
        expr: increase(vikdb_snapshots_repeated_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} had to resend a snapshot"
          description: >-
            Its log outran the previous one. Raise -log-retention-max or -snapshot-rate, or followers may never catch
            up at this load.
          runbook: 'docs/runbook.md, "Disk and engine"'

      - alert: VikDBIdempotencyLimitNear
        expr: >-
          max by (cluster) (vikdb_idempotency_keys / vikdb_idempotency_limit) >= 0.8
          or max by (cluster) (vikdb_idempotency_slots / vikdb_idempotency_limit) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} is near its limit of idempotency keys or slots"
          description: >-
            At the limit it forgets them within less than a day, so a late retry could apply a write twice. vikdb status
            says what to do.
          runbook: 'docs/limits.md, "Idempotency keys"'

      - alert: VikDBAuditLinesLost
        expr: increase(vikdb_audit_lines_dropped_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The audit log of {{ $labels.instance }} has gaps"
          description: Its disk is full or too slow. Free space there, or move the -audit-log file to another disk.
          runbook: 'docs/security.md, "The audit log"'

      # One client that retries every ten seconds is enough, whichever nodes it tries.
      - alert: VikDBRequestsRejected
        expr: sum by (cluster, reason) (rate(vikdb_auth_failures_total{action="rejected"}[5m])) > 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} keeps rejecting requests as {{ $labels.reason }}"
          description: >-
            A client has no valid token (unauthorized) or lacks a right (forbidden). Find it in the audit log. Look for
            a token that was deleted, or rotated before all its clients had the new secret.
          runbook: 'docs/security.md, "Access tokens"'

      - alert: VikDBCertificateExpiresSoon
        expr: 86400 <= vikdb_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations: &certificate
          summary: >-
            {{ $labels.instance }}: the certificate for
            {{ if eq $labels.use "api" }}clients{{ else }}other nodes{{ end }} expires in
            {{ $value | humanizeDuration }}
          description: >-
            Replace the file of {{ if eq $labels.use "api" }}-tls-cert-file{{ else }}-peer-cert-file{{ end }} and its
            key. The node reloads them within ten seconds, without a restart. Once the certificate has expired, no new
            connections succeed.
          runbook: 'docs/security.md, "HTTPS"'

      - alert: VikDBCertificateExpires
        expr: vikdb_certificate_expiry_timestamp_seconds - time() < 86400
        for: 1m
        labels:
          severity: page
        annotations: *certificate

      - alert: VikDBAuthorityExpiresSoon
        expr: vikdb_authority_expiry_timestamp_seconds - time() < 30 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }}: a CA certificate for
            {{ if eq $labels.use "api" }}clients{{ else }}other nodes{{ end }} expires in
            {{ $value | humanizeDuration }}
          description: >-
            Renew it, and copy its new certificate to all nodes and clients: once it has expired, they reject every
            certificate that it has signed. If it was replaced, remove it from the files.
          runbook: 'docs/security.md, "Renewing a CA"'

      # A rolling restart moves leadership once for each node at most.
      - alert: VikDBLeadershipMoves
        expr: sum by (cluster) (increase(vikdb_elections_won_total[1h])) > 6
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.cluster }} has elected {{ $value | printf "%.0f" }} leaders in an hour'
          description: >-
            Writes wait each time. Look for a slow disk (vikdb_log_sync_seconds), an overloaded machine or packet loss.
            If the network is inherently slow, raise -election-timeout.
          runbook: 'docs/operations.md, "A slow or failed disk"'

      # The lowest value counts, because a node that is cut off does not hear the archiver's reports.
      - alert: VikDBArchiveBehind
        expr: min by (cluster) (vikdb_archive_lag_seconds) > 900
        labels:
          severity: warning
        annotations:
          summary: "The archive of cluster {{ $labels.cluster }} lacks the writes of {{ $value | humanizeDuration }}"
          description: >-
            They would be lost with the nodes' disks. Check that vikdb backup -follow is running, and read its log.
          runbook: 'docs/backups.md, "Check it"'

      # The age alone would fire for an idle cluster, which needs no new backup. A large one may take hours.
      - alert: VikDBFullBackupOverdue
        expr: >-
          min by (cluster) (vikdb_archive_full_backup_age_seconds)
          and min by (cluster) (vikdb_archive_full_backup_overdue_seconds) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "The newest full backup of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          description: >-
            Restores take longer each day, and the archive keeps growing. The log of vikdb backup -follow has the cause.
          runbook: 'docs/backups.md, "Check it"'

      - alert: VikDBPlainPeers
        expr: vikdb_plain_peers > 0
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} peers that do not encrypt"
          description: >-
            Finish enabling encryption: give all nodes the secret, then restart them without -accept-plain-peers.
          runbook: 'docs/security.md, "Beginning to encrypt"'
