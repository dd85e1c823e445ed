# promtool test rules alerts-test.yaml
#
# "1x59" is 60 samples of 1, "_x7" 7 missing ones, and "stale" ends a series, as when a node goes down.
rule_files:
  - alerts.yaml

evaluation_interval: 15s

tests:
  - name: a cluster under load whose nodes restart one after another, node a last
    interval: 15s
    input_series:
      - series: up{job="vikdb",cluster="main",instance="a"}
        values: 1x59 0x7 1x91
      - series: up{job="vikdb",cluster="main",instance="b"}
        values: 1x19 0x7 1x131
      - series: up{job="vikdb",cluster="main",instance="c"}
        values: 1x39 0x7 1x111
      - series: vikdb_is_leader{cluster="main",instance="a"}
        values: 1x59 stale _x7 0x91
      - series: vikdb_is_leader{cluster="main",instance="b"}
        values: 0x19 stale _x7 0x31 1x99
      - series: vikdb_is_leader{cluster="main",instance="c"}
        values: 0x39 stale _x7 0x111
      # It starts without a leader, and finds one by the next scrape.
      - series: vikdb_has_leader{cluster="main",instance="a"}
        values: 1x59 stale _x7 0 1x90
      - series: vikdb_has_leader{cluster="main",instance="b"}
        values: 1x19 stale _x7 0 1x130
      - series: vikdb_has_leader{cluster="main",instance="c"}
        values: 1x39 stale _x7 0 1x110
      - series: vikdb_loop_silence_seconds{cluster="main",instance="a"}
        values: 0.01x59 stale _x7 0.01x91
      - series: vikdb_loop_silence_seconds{cluster="main",instance="b"}
        values: 0.01x19 stale _x7 0.01x131
      - series: vikdb_loop_silence_seconds{cluster="main",instance="c"}
        values: 0.01x39 stale _x7 0.01x111
      - series: vikdb_members{cluster="main",instance="a"}
        values: 3x59 stale _x7 3x91
      - series: vikdb_members{cluster="main",instance="b"}
        values: 3x19 stale _x7 3x131
      - series: vikdb_follower_is_voter{cluster="main",instance="a",node_id="b"}
        values: 1x59 stale
      - series: vikdb_follower_is_voter{cluster="main",instance="a",node_id="c"}
        values: 1x59 stale
      - series: vikdb_follower_is_voter{cluster="main",instance="b",node_id="a"}
        values: _x60 1x99
      - series: vikdb_follower_is_voter{cluster="main",instance="b",node_id="c"}
        values: _x60 1x99
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="a",node_id="b"}
        values: 0.04x19 10+15x7 0.04x31 stale
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="a",node_id="c"}
        values: 0.04x39 10+15x7 0.04x11 stale
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="b",node_id="a"}
        values: _x60 10+15x7 0.04x91
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="b",node_id="c"}
        values: _x60 0.04x99
      # Three minutes until they have caught up.
      - series: vikdb_follower_lag_entries{cluster="main",instance="a",node_id="b"}
        values: 20x19 0+75000x7 600000-50000x11 20x19 stale
      - series: vikdb_elections_won_total{cluster="main",instance="a"}
        values: 1x59 stale _x7 0x91
      - series: vikdb_elections_won_total{cluster="main",instance="b"}
        values: 0x19 stale _x7 0x31 1x99
      - series: vikdb_write_slowdown_seconds_total{cluster="main",instance="a"}
        values: 0+1x59 stale _x7 0+1x91
      - series: vikdb_write_stall_seconds_total{cluster="main",instance="a"}
        values: 0x59 stale _x7 0x91
      - series: vikdb_disk_free_bytes{cluster="main",instance="a"}
        values: 80e9-1e6x59 stale _x7 79e9-1e6x91
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[40m])
        eval_time: 39m
        exp_samples: []

  - name: node c cannot reach node b, and later goes down
    interval: 1m
    input_series:
      - series: vikdb_peer_connected{cluster="main",instance="a",node_id="b",direction="outgoing"}
        values: 1x40
      - series: vikdb_peer_connected{cluster="main",instance="a",node_id="c",direction="outgoing"}
        values: 1x19 0x20
      - series: vikdb_peer_connected{cluster="main",instance="b",node_id="c",direction="outgoing"}
        values: 1x19 0x20
      - series: vikdb_peer_connected{cluster="main",instance="b",node_id="c",direction="incoming"}
        values: 1x4 0x35
      - series: vikdb_peer_connected{cluster="main",instance="c",node_id="b",direction="outgoing"}
        values: 1x4 0x14 stale
      # Another cluster's node of the same name says nothing about this one.
      - series: vikdb_peer_connected{cluster="other",instance="x",node_id="c",direction="outgoing"}
        values: 1x40
    alert_rule_test:
      - alertname: VikDBLinkBroken
        eval_time: 9m
        exp_alerts: []
      - alertname: VikDBLinkBroken
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, instance: c, node_id: b, direction: outgoing}
            exp_annotations:
              summary: c cannot reach b, which is running
              description: >-
                The next failure or restart may stop the cluster. vikdb status names the address and the likely cause,
                usually a firewall. Restart no node until vikdb health -links passes.
              runbook: 'docs/runbook.md, "Connections between nodes"'
      - alertname: VikDBLinkBroken
        eval_time: 35m
        exp_alerts: []

  - name: a standalone node
    interval: 1m
    input_series:
      - series: up{job="vikdb",instance="a"}
        values: 1x240
      - series: vikdb_is_leader{instance="a"}
        values: 1x240
      - series: vikdb_has_leader{instance="a"}
        values: 1x240
      - series: vikdb_loop_silence_seconds{instance="a"}
        values: 0.01x240
      - series: vikdb_members{instance="a"}
        values: 1x240
      - series: vikdb_elections_won_total{instance="a"}
        values: 1x240
      - series: vikdb_disk_free_bytes{instance="a"}
        values: 80e9x240
    promql_expr_test:
      - expr: count_over_time(ALERTS[4h])
        eval_time: 4h
        exp_samples: []

  - name: two of three nodes die, one after the other
    interval: 15s
    input_series:
      - series: up{job="vikdb",cluster="main",instance="a"}
        values: 1x200
      - series: up{job="vikdb",cluster="main",instance="b"}
        values: 1x19 0x180
      - series: up{job="vikdb",cluster="main",instance="c"}
        values: 1x99 0x100
      - series: vikdb_is_leader{cluster="main",instance="a"}
        values: 1x99 0x100
      - series: vikdb_has_leader{cluster="main",instance="a"}
        values: 1x99 0x100
      - series: vikdb_loop_silence_seconds{cluster="main",instance="a"}
        values: 0.01x200
      - series: vikdb_members{cluster="main",instance="a"}
        values: 3x200
      - series: vikdb_follower_is_voter{cluster="main",instance="a",node_id="b"}
        values: 1x99 stale
      - series: vikdb_follower_is_voter{cluster="main",instance="a",node_id="c"}
        values: 1x99 stale
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="a",node_id="b"}
        values: 0.04x19 10+15x79 stale
      - series: vikdb_follower_last_contact_seconds{cluster="main",instance="a",node_id="c"}
        values: 0.04x99 stale
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNodeDown",alertstate="firing",severity="warning",job="vikdb",cluster="main",instance="b"}
            value: 1
      - expr: ALERTS{alertstate="firing",severity="page"}
        eval_time: 21m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoFaultTolerance",alertstate="firing",severity="page",cluster="main"}
            value: 1
      - expr: ALERTS{alertstate="firing",severity="page"}
        eval_time: 27m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoLeader",alertstate="firing",severity="page",cluster="main"}
            value: 1

  - name: two of five nodes are missing, and then one of them
    interval: 1m
    input_series:
      - series: vikdb_members{instance="a"}
        values: 5x60
      - series: vikdb_follower_is_voter{instance="a",node_id="b"}
        values: 1x60
      - series: vikdb_follower_is_voter{instance="a",node_id="c"}
        values: 1x60
      - series: vikdb_follower_is_voter{instance="a",node_id="d"}
        values: 1x60
      - series: vikdb_follower_is_voter{instance="a",node_id="e"}
        values: 1x60
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="b"}
        values: 100+60x60
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="c"}
        values: 100+60x29 0.04x30
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="d"}
        values: 0.04x60
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="e"}
        values: 0.04x60
    promql_expr_test:
      - expr: ALERTS{alertname="VikDBNoFaultTolerance"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoFaultTolerance",alertstate="firing",severity="page"}
            value: 1
      - expr: ALERTS{alertname="VikDBNoFaultTolerance"}
        eval_time: 40m
        exp_samples: []
      # All nodes that Prometheus knows are up.
      - expr: ALERTS{alertname="VikDBFollowerSilent",alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: ALERTS{alertname="VikDBFollowerSilent",alertstate="firing",severity="warning",instance="a",node_id="b"}
            value: 1

  # Learners do not affect fault tolerance, whether they are up or down.
  - name: three voters and two learners; the learners are missing, and then a voter
    interval: 1m
    input_series:
      - series: vikdb_members{instance="a"}
        values: 5x80
      - series: vikdb_follower_is_voter{instance="a",node_id="b"}
        values: 1x80
      - series: vikdb_follower_is_voter{instance="a",node_id="c"}
        values: 1x80
      - series: vikdb_follower_is_voter{instance="a",node_id="d"}
        values: 0x80
      - series: vikdb_follower_is_voter{instance="a",node_id="e"}
        values: 0x80
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="b"}
        values: 0.04x80
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="c"}
        values: 0.04x39 40+60x40
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="d"}
        values: 100+60x39 0.04x40
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="e"}
        values: 100+60x39 0.04x40
    promql_expr_test:
      - expr: ALERTS{alertname="VikDBNoFaultTolerance"}
        eval_time: 30m
        exp_samples: []
      - expr: ALERTS{alertname="VikDBNoFaultTolerance"}
        eval_time: 60m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoFaultTolerance",alertstate="firing",severity="page"}
            value: 1

  # A hung leader keeps reporting its followers' last known state.
  - name: the leader of three nodes hangs, and another one takes over
    interval: 1m
    input_series:
      - series: vikdb_members{instance="a"}
        values: 3x40
      - series: vikdb_members{instance="b"}
        values: 3x40
      - series: vikdb_follower_is_voter{instance="a",node_id="b"}
        values: 1x40
      - series: vikdb_follower_is_voter{instance="a",node_id="c"}
        values: 1x40
      - series: vikdb_follower_is_voter{instance="b",node_id="a"}
        values: _x9 1x30
      - series: vikdb_follower_is_voter{instance="b",node_id="c"}
        values: _x9 1x30
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="b"}
        values: 0.04x40
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="c"}
        values: 0.04x40
      - series: vikdb_follower_last_contact_seconds{instance="b",node_id="a"}
        values: _x9 50+60x30
      - series: vikdb_follower_last_contact_seconds{instance="b",node_id="c"}
        values: _x9 0.04x30
    promql_expr_test:
      - expr: ALERTS{alertname="VikDBNoFaultTolerance"}
        eval_time: 35m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoFaultTolerance",alertstate="firing",severity="page"}
            value: 1

  # A new leader assumes that a node lacks the whole log until it hears otherwise.
  - name: a node is down, and leadership moves
    interval: 1m
    input_series:
      - series: vikdb_follower_lag_entries{instance="a",node_id="c"}
        values: 4000000x40
      - series: vikdb_follower_last_contact_seconds{instance="a",node_id="c"}
        values: 40+60x40
    promql_expr_test:
      - expr: ALERTS{alertname="VikDBFollowerLags"}
        eval_time: 30m
        exp_samples: []

  - name: no node of a cluster responds
    interval: 15s
    input_series:
      - series: up{job="vikdb",cluster="main",instance="a"}
        values: 0x20
      - series: up{job="vikdb",cluster="main",instance="b"}
        values: 0x20
      - series: up{job="vikdb",cluster="other",instance="a"}
        values: 1x20
      - series: vikdb_is_leader{cluster="other",instance="a"}
        values: 1x20
      - series: vikdb_loop_silence_seconds{cluster="other",instance="a"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNoLeader",alertstate="firing",severity="page",cluster="main"}
            value: 1

  # A hung leader keeps reporting that it leads.
  - name: the leader hangs, and another one takes over
    interval: 15s
    input_series:
      - series: vikdb_is_leader{instance="a"}
        values: 1x40
      - series: vikdb_loop_silence_seconds{instance="a"}
        values: 0.01x9 10+15x30
      - series: vikdb_is_leader{instance="b"}
        values: 0x9 1x30
      - series: vikdb_loop_silence_seconds{instance="b"}
        values: 0.01x40
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNodeHangs",alertstate="firing",severity="page",instance="a"}
            value: 1

  - name: two nodes lead
    interval: 15s
    input_series:
      - series: vikdb_is_leader{instance="a"}
        values: 1x20
      - series: vikdb_loop_silence_seconds{instance="a"}
        values: 0.01x20
      - series: vikdb_is_leader{instance="b"}
        values: 1x20
      - series: vikdb_loop_silence_seconds{instance="b"}
        values: 0.01x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="VikDBTwoLeaders",alertstate="firing",severity="page"}
            value: 1

  - name: a node is cut off
    interval: 1m
    input_series:
      - series: vikdb_is_leader{instance="a"}
        values: 1x20
      - series: vikdb_loop_silence_seconds{instance="a"}
        values: 0.01x20
      - series: vikdb_is_leader{instance="b"}
        values: 0x20
      - series: vikdb_has_leader{instance="b"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: ALERTS{alertname="VikDBNodeCutOff",alertstate="firing",severity="warning",instance="b"}
            value: 1

  - name: disks that hang, are slow, and are full
    interval: 1m
    input_series:
      - series: vikdb_log_write_out_seconds{instance="a"}
        values: 3+60x20
      - series: vikdb_apply_behind_seconds{instance="b"}
        values: 10x20
      - series: vikdb_disk_full{instance="c"}
        values: 1x20
      - series: vikdb_disk_free_bytes{instance="c"}
        values: 2e8x20
      - series: vikdb_follower_lag_entries{instance="d",node_id="e"}
        values: 200000+1000x20
      - series: vikdb_write_slowdown_seconds_total{instance="f"}
        values: 0+10x20
      - series: vikdb_write_stall_seconds_total{instance="f"}
        values: 0+2x20
      - series: vikdb_lane_stall_seconds{instance="a",lane="log"}
        values: 0+60x20
      - series: vikdb_lane_stall_seconds{instance="g",lane="background"}
        values: 0+60x20
    promql_expr_test:
      - expr: sum by (alertname, instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - labels: '{alertname="VikDBNodeStalled",instance="g",severity="page"}'
            value: 1
          - labels: '{alertname="VikDBDiskHangs",instance="a",severity="page"}'
            value: 1
          - labels: '{alertname="VikDBApplyBehind",instance="b",severity="warning"}'
            value: 1
          - labels: '{alertname="VikDBDiskFull",instance="c",severity="page"}'
            value: 1
          - labels: '{alertname="VikDBDiskLow",instance="c",severity="page"}'
            value: 1
          - labels: '{alertname="VikDBFollowerLags",instance="d",severity="warning"}'
            value: 1
          - labels: '{alertname="VikDBWritesStall",instance="f",severity="warning"}'
            value: 1

  # b loads 20 GB in an hour, and a merge takes 20 GB for half an hour.
  - name: a disk that fills, and one that does not
    interval: 1m
    input_series:
      - series: vikdb_disk_free_bytes{instance="a"}
        values: 80e9-100e6x300
      - series: vikdb_disk_free_bytes{instance="b"}
        values: 80e9x59 80e9-333e6x59 60e9x29 40e9x29 60e9x120
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3h
        exp_samples:
          - labels: ALERTS{alertname="VikDBDiskFullSoon",alertstate="firing",severity="warning",instance="a"}
            value: 1
      - expr: count_over_time(ALERTS{alertstate="firing",instance="b"}[5h])
        eval_time: 5h
        exp_samples: []

  - name: what should never happen happens once
    interval: 1m
    input_series:
      - series: vikdb_peer_violations_total{instance="a"}
        values: 0x9 1x120
      - series: vikdb_snapshots_repeated_total{instance="b"}
        values: 0x9 1x120
      - series: vikdb_audit_lines_dropped_total{instance="c"}
        values: 0x9 1x120
    promql_expr_test:
      - expr: sum by (alertname, instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="VikDBPeerViolation",instance="a",severity="page"}'
            value: 1
          - labels: '{alertname="VikDBSnapshotsRepeated",instance="b",severity="warning"}'
            value: 1
          - labels: '{alertname="VikDBAuditLinesLost",instance="c",severity="warning"}'
            value: 1
      - expr: ALERTS
        eval_time: 2h
        exp_samples: []

  - name: idempotency keys and slots each have the whole limit
    interval: 1m
    input_series:
      - series: vikdb_idempotency_limit{instance="a",cluster="c"}
        values: 1000x90
      - series: vikdb_idempotency_keys{instance="a",cluster="c"}
        values: 700x29 800x29 0x30
      - series: vikdb_idempotency_slots{instance="a",cluster="c"}
        values: 700x59 900x30
    promql_expr_test:
      - expr: ALERTS
        eval_time: 25m
        exp_samples: []
      - expr: count(ALERTS{alertname="VikDBIdempotencyLimitNear",alertstate="firing"})
        eval_time: 50m
        exp_samples: [{value: 1}]
      - expr: count(ALERTS{alertname="VikDBIdempotencyLimitNear",alertstate="firing"})
        eval_time: 80m
        exp_samples: [{value: 1}]

  - name: leadership moves every five minutes
    interval: 1m
    input_series:
      - series: vikdb_elections_won_total{cluster="main",instance="a"}
        values: 0 0 0 0 0 1 1 1 1 1 1 1 1 1 1 2 2 2 2 2 2 2 2 2 2 3 3 3 3 3 3 3 3 3 3 4 4 4 4 4 4 4 4 4 4 5x20
      - series: vikdb_elections_won_total{cluster="main",instance="b"}
        values: 1 1 1 1 1 1 1 1 1 1 2 2 2 2 2 2 2 2 2 2 3 3 3 3 3 3 3 3 3 3 4 4 4 4 4 4 4 4 4 4 5 5 5 5 5 5x20
    promql_expr_test:
      - expr: ALERTS
        eval_time: 60m
        exp_samples:
          - labels: ALERTS{alertname="VikDBLeadershipMoves",alertstate="firing",severity="warning",cluster="main"}
            value: 1

  # Time begins at 0 here: the first one expires in a fortnight and ten minutes, the second in a day and ten minutes.
  - name: certificates expire
    interval: 1m
    input_series:
      - series: vikdb_certificate_expiry_timestamp_seconds{instance="a",use="peer"}
        values: 1210200x60
      - series: vikdb_certificate_expiry_timestamp_seconds{instance="a",use="api"}
        values: 87000x60
    alert_rule_test:
      - alertname: VikDBCertificateExpiresSoon
        eval_time: 40m
        exp_alerts:
          - exp_labels: {instance: a, use: peer, severity: warning}
            exp_annotations:
              summary: "a: the certificate for other nodes expires in 13d 23h 30m 0s"
              description: >-
                Replace the file of -peer-cert-file and its key. The node reloads them within ten seconds, without a
                restart. Once the certificate has expired, no new connections succeed.
              runbook: 'docs/security.md, "HTTPS"'
      - alertname: VikDBCertificateExpires
        eval_time: 5m
      - alertname: VikDBCertificateExpires
        eval_time: 40m
        exp_alerts:
          - exp_labels: {instance: a, use: api, severity: page}
            exp_annotations:
              summary: "a: the certificate for clients expires in 23h 30m 0s"
              description: >-
                Replace the file of -tls-cert-file and its key. The node reloads them within ten seconds, without a
                restart. Once the certificate has expired, no new connections succeed.
              runbook: 'docs/security.md, "HTTPS"'

  # In thirty days and ten minutes.
  - name: a CA expires
    interval: 1m
    input_series:
      - series: vikdb_authority_expiry_timestamp_seconds{instance="a",use="peer"}
        values: 2592600x60
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: ALERTS{alertname="VikDBAuthorityExpiresSoon",alertstate="firing",severity="warning",instance="a",use="peer"}
            value: 1

  - name: an unfinished switch to encryption
    interval: 1m
    input_series:
      - series: vikdb_plain_peers{instance="a"}
        values: 2x180
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3h
        exp_samples:
          - labels: ALERTS{alertname="VikDBPlainPeers",alertstate="firing",severity="warning",instance="a"}
            value: 1

  - name: a client keeps trying two nodes with an old token, unlike a burst and observed requests
    interval: 1m
    input_series:
      - series: vikdb_auth_failures_total{cluster="main",instance="a",reason="unauthorized",action="rejected"}
        values: 0+2x40
      - series: vikdb_auth_failures_total{cluster="main",instance="b",reason="unauthorized",action="rejected"}
        values: 0+2x40
      - series: vikdb_auth_failures_total{cluster="main",instance="a",reason="forbidden",action="rejected"}
        values: 0x19 5000x20
      - series: vikdb_auth_failures_total{cluster="test",instance="c",reason="forbidden",action="observed"}
        values: 0+600x40
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
      - expr: group without (alertstate) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - labels: '{alertname="VikDBRequestsRejected",severity="warning",cluster="main",reason="unauthorized"}'
            value: 1

  - name: full backups fail, unlike those of an idle cluster
    interval: 1m
    input_series:
      - series: vikdb_archive_full_backup_age_seconds{cluster="main",instance="a"}
        values: 86400+60x400
      - series: vikdb_archive_full_backup_overdue_seconds{cluster="main",instance="a"}
        values: 0+60x400
      - series: vikdb_archive_full_backup_age_seconds{cluster="idle",instance="b"}
        values: 864000+60x400
      - series: vikdb_archive_full_backup_overdue_seconds{cluster="idle",instance="b"}
        values: 0x400
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5h
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6h10m
        exp_samples:
          - labels: ALERTS{alertname="VikDBFullBackupOverdue",alertstate="firing",severity="warning",cluster="main"}
            value: 1

  - name: an archiver has stopped, unlike one whose reports a single node misses
    interval: 1m
    input_series:
      - series: vikdb_archive_lag_seconds{cluster="main",instance="a"}
        values: 0+60x20
      - series: vikdb_archive_lag_seconds{cluster="test",instance="b"}
        values: 0+60x20
      - series: vikdb_archive_lag_seconds{cluster="test",instance="c"}
        values: 5x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - labels: ALERTS{alertname="VikDBArchiveBehind",alertstate="firing",severity="warning",cluster="main"}
            value: 1

  - name: a check finds damage and a difference
    interval: 1m
    input_series:
      - series: vikdb_check_damaged_files{cluster="main",instance="a"}
        values: 0x5 1x5
      - series: vikdb_check_differing_members{cluster="main",instance="a"}
        values: 0x5 2x5
      - series: vikdb_check_differing_members{cluster="main",instance="b"}
        values: 0x5 1x5
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: >-
              ALERTS{alertname="VikDBFilesDamaged",alertstate="firing",severity="page",cluster="main",instance="a"}
            value: 1
          - labels: ALERTS{alertname="VikDBCopiesDiffer",alertstate="firing",severity="page",cluster="main"}
            value: 1

  - name: checks never complete, unlike the first one after a long upgrade
    interval: 5m
    input_series:
      - series: vikdb_check_overdue_seconds{cluster="main",instance="a"}
        values: 200000+300x160
      - series: vikdb_check_overdue_seconds{cluster="main",instance="b"}
        values: 900000+300x24 0x135
    promql_expr_test:
      - expr: group without (alertstate, cluster) (count_over_time(ALERTS{alertstate="firing"}[13h]))
        eval_time: 13h
        exp_samples:
          - labels: '{alertname="VikDBCheckOverdue",severity="warning",instance="a"}'
            value: 1
