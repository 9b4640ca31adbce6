# Unit tests for `promtool test rules`. Each alert is checked just before it fires, when it fires,
# and after its cause is gone. Series have one sample per minute.
rule_files: [../../deploy/monitoring/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - series: tenure_active{job="tenure",instance="a"}
        values: 1x4 stale _x19 1x9
      - series: tenure_active{job="tenure",instance="b"}
        values: 0 stale
    alert_rule_test:
      - {alertname: TenureClusterDown, eval_time: 6m}
      - alertname: TenureClusterDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: tenure, severity: critical}
            exp_annotations:
              summary: No node of tenure responds to scrapes.
              runbook: docs/operations/runbooks.md#tenureclusterdown
      - {alertname: TenureClusterDown, eval_time: 26m}
  # No scrape has succeeded yet.
  - interval: 1m
    input_series:
      - series: up{job="tenure",instance="a"}
        values: 0x9 1x9
      - series: tenure_active{job="tenure",instance="a"}
        values: _x10 1x9
      - series: up{job="other",instance="c"}
        values: 0x19
    alert_rule_test:
      - {alertname: TenureClusterDown, eval_time: 1m}
      - alertname: TenureClusterDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: tenure, severity: critical}
            exp_annotations:
              summary: No node of tenure responds to scrapes.
              runbook: docs/operations/runbooks.md#tenureclusterdown
      - {alertname: TenureClusterDown, eval_time: 11m}
  - interval: 1m
    input_series:
      - series: tenure_active{job="tenure",instance="a"}
        values: 1x4 0x40
      - series: tenure_active{job="tenure",instance="b"}
        values: 0x24 1x20
    alert_rule_test:
      - {alertname: TenureNoActiveNode, eval_time: 5m}
      - alertname: TenureNoActiveNode
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tenure, severity: critical}
            exp_annotations:
              summary: tenure has no active node, so it serves no requests.
              runbook: docs/operations/runbooks.md#tenurenoactivenode
      - {alertname: TenureNoActiveNode, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="no_quorum"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureNoQuorum, eval_time: 5m}
      - alertname: TenureNoQuorum
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: no_quorum, severity: critical}
            exp_annotations:
              summary: a cannot reach a leader with a quorum.
              runbook: docs/operations/runbooks.md#tenurenoquorum
      - {alertname: TenureNoQuorum, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: up{job="tenure",instance="a"}
        values: 1x4 0x19 1x20
      - series: tenure_active{job="tenure",instance="a"}
        values: 1x4 stale
      - series: up{job="other",instance="c"}
        values: 0x45
    alert_rule_test:
      - {alertname: TenureNodeDown, eval_time: 9m}
      - alertname: TenureNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, severity: warning}
            exp_annotations:
              summary: a does not respond to scrapes.
              runbook: docs/operations/runbooks.md#tenurenodedown
      - {alertname: TenureNodeDown, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_unsealed{job="tenure",instance="a"}
        values: 1x4 0x19 1x20
    alert_rule_test:
      - {alertname: TenureNodeSealed, eval_time: 9m}
      - alertname: TenureNodeSealed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, severity: warning}
            exp_annotations:
              summary: a is sealed or not initialized.
              runbook: docs/operations/runbooks.md#tenurenodesealed
      - {alertname: TenureNodeSealed, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="dead_voter"}
        values: 0x4 1x19 0x20
      - series: tenure_problem{job="tenure",instance="b",kind="dead_voter"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureDeadVoter, eval_time: 9m}
      - alertname: TenureDeadVoter
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: A voter of tenure does not respond to its peers.
              runbook: docs/operations/runbooks.md#tenuredeadvoter
      - {alertname: TenureDeadVoter, eval_time: 26m}
  # A collector misses records for one minute.
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="audit_records_dropped"}
        values: 0x4 1 0x20
    alert_rule_test:
      - {alertname: TenureAuditRecordsDropped, eval_time: 4m}
      - alertname: TenureAuditRecordsDropped
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: audit_records_dropped, severity: warning}
            exp_annotations:
              summary: An audit collector may have missed records from a.
              runbook: docs/operations/runbooks.md#tenureauditrecordsdropped
      - {alertname: TenureAuditRecordsDropped, eval_time: 12m}
  # A read replica is dead.
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="dead_non_voter"}
        values: 0x4 1x19 0x20
      - series: tenure_problem{job="tenure",instance="b",kind="dead_non_voter"}
        values: 0x4 1x19 0x20
      - series: tenure_raft_non_voter{job="tenure",instance="a"}
        values: 0x45
      - series: tenure_raft_non_voter{job="tenure",instance="b"}
        values: 0x45
    alert_rule_test:
      - {alertname: TenureDeadNonVoter, eval_time: 9m}
      - alertname: TenureDeadNonVoter
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: A read replica of tenure does not respond to the voters. The quorum is not affected.
              runbook: docs/operations/runbooks.md#tenuredeadnonvoter
      - {alertname: TenureDeadVoter, eval_time: 10m}
      - {alertname: TenureProblem, eval_time: 10m}
      - {alertname: TenureDeadNonVoter, eval_time: 26m}
  # The replica r is cut off, and the sealed, lagging replica s reaches only some members. The
  # voter a is healthy. In another namespace, r is the name of a voter.
  - interval: 1m
    input_series:
      - series: tenure_active{namespace="one",job="tenure",instance="a"}
        values: 1x20
      - series: tenure_active{namespace="one",job="tenure",instance="r"}
        values: 0x20
      - series: tenure_raft_non_voter{namespace="one",job="tenure",instance="r"}
        values: 1x20
      - series: tenure_problem{namespace="one",job="tenure",instance="r",kind="no_quorum"}
        values: 1x20
      - series: tenure_raft_non_voter{namespace="one",job="tenure",instance="s"}
        values: 1x20
      - series: tenure_unsealed{namespace="one",job="tenure",instance="s"}
        values: 0x20
      - series: tenure_problem{namespace="one",job="tenure",instance="s",kind="replication_lag"}
        values: 1x20
      - series: tenure_problem{namespace="one",job="tenure",instance="s",kind="dead_voter"}
        values: 1x20
      - series: tenure_problem{namespace="one",job="tenure",instance="s",kind="dead_non_voter"}
        values: 1x20
      - series: tenure_raft_non_voter{namespace="two",job="tenure",instance="r"}
        values: 0x20
      - series: tenure_problem{namespace="two",job="tenure",instance="r",kind="no_quorum"}
        values: 1x20
    promql_expr_test:
      - expr: count by (alertname, severity, namespace, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TenureProblem",severity="warning",namespace="one",instance="r"}', value: 1}
          - {labels: '{alertname="TenureProblem",severity="warning",namespace="one",instance="s"}', value: 1}
          - {labels: '{alertname="TenureNodeSealed",severity="warning",namespace="one",instance="s"}', value: 1}
          - {labels: '{alertname="TenureNoQuorum",severity="critical",namespace="two",instance="r"}', value: 1}
  # All voters are down, and a replica still responds to scrapes.
  - interval: 1m
    input_series:
      - series: tenure_active{job="tenure",instance="a"}
        values: 1x4 stale
      - series: tenure_active{job="tenure",instance="r"}
        values: 0x20
      - series: tenure_raft_non_voter{job="tenure",instance="r"}
        values: 1x20
    alert_rule_test:
      - alertname: TenureNoActiveNode
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tenure, severity: critical}
            exp_annotations:
              summary: tenure has no active node, so it serves no requests.
              runbook: docs/operations/runbooks.md#tenurenoactivenode
  - interval: 1m
    input_series:
      - series: tenure_raft_term{job="tenure",instance="a"}
        values: 10x15 11+1x5 16x30
      - series: tenure_raft_term{job="tenure",instance="b"}
        values: 0x15 11+1x5 16x30
    alert_rule_test:
      - {alertname: TenureFrequentElections, eval_time: 20m}
      - alertname: TenureFrequentElections
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: tenure held more than five elections in 15 minutes.
              runbook: docs/operations/runbooks.md#tenurefrequentelections
      - {alertname: TenureFrequentElections, eval_time: 40m}
  - interval: 1m
    input_series:
      - series: tenure_requests_total{job="tenure",instance="a",method="/v1/a",code="OK"}
        values: 0+100x45
      - series: tenure_requests_total{job="tenure",instance="a",method="/v1/a",code="PERMISSION_DENIED"}
        values: 0+100x45
      - series: tenure_requests_total{job="tenure",instance="a",method="/v1/sys/health",code="UNAVAILABLE"}
        values: 0+100x45
      - series: tenure_requests_total{job="tenure",instance="a",method="/v1/a",code="UNAVAILABLE"}
        values: 0x9 100+100x9 1000x25
    alert_rule_test:
      - {alertname: TenureHighErrorRate, eval_time: 14m}
      - alertname: TenureHighErrorRate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: More than 5% of the requests to tenure fail with a server error.
              runbook: docs/operations/runbooks.md#tenurehigherrorrate
      - {alertname: TenureHighErrorRate, eval_time: 30m}
  - interval: 1m
    input_series:
      - series: tenure_requests_shed_total{job="tenure",instance="a",reason="full"}
        values: 0x4 10+10x14 150x25
    alert_rule_test:
      - {alertname: TenureLoadShedding, eval_time: 14m}
      - alertname: TenureLoadShedding
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, severity: warning}
            exp_annotations:
              summary: a keeps rejecting requests at a resource limit.
              runbook: docs/operations/runbooks.md#tenureloadshedding
      - {alertname: TenureLoadShedding, eval_time: 30m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="audit_blocked"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureAuditBlocked, eval_time: 5m}
      - alertname: TenureAuditBlocked
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: audit_blocked, severity: critical}
            exp_annotations:
              summary: No audit device works on a, so it rejects requests.
              runbook: docs/operations/runbooks.md#tenureauditblocked
      - {alertname: TenureAuditBlocked, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="storage_read_error"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureStorageReadError, eval_time: 4m}
      - alertname: TenureStorageReadError
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: storage_read_error, severity: critical}
            exp_annotations:
              summary: a failed to read its own data.
              runbook: docs/operations/runbooks.md#tenurestoragereaderror
      - {alertname: TenureStorageReadError, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="storage_repaired"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureStorageRepaired, eval_time: 4m}
      - alertname: TenureStorageRepaired
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: storage_repaired, severity: warning}
            exp_annotations:
              summary: a repaired damaged files, so its disk may be failing.
              runbook: docs/operations/runbooks.md#tenurestoragerepaired
      - {alertname: TenureProblem, eval_time: 20m}
      - {alertname: TenureStorageRepaired, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="state_diverged"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureStateDiverged, eval_time: 4m}
      - alertname: TenureStateDiverged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: state_diverged, severity: critical}
            exp_annotations:
              summary: The state of a differs from the majority's.
              runbook: docs/operations/runbooks.md#tenurestatediverged
      - {alertname: TenureProblem, eval_time: 20m}
      - {alertname: TenureStateDiverged, eval_time: 28m}
  # A failover: no node is active at 6m.
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="state_check_failed"}
        values: 0x4 1 0x39
      - series: tenure_problem{job="tenure",instance="b",kind="state_check_failed"}
        values: 0x6 1x17 0x20
    alert_rule_test:
      - {alertname: TenureStateCheckFailed, eval_time: 4m}
      - alertname: TenureStateCheckFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: tenure, severity: critical}
            exp_annotations:
              summary: The last state check of tenure found damage or differing states.
              runbook: docs/operations/runbooks.md#tenurestatecheckfailed
      - {alertname: TenureProblem, eval_time: 20m}
      - {alertname: TenureStateCheckFailed, eval_time: 28m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="state_check_overdue"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureStateCheckOverdue, eval_time: 9m}
      - alertname: TenureStateCheckOverdue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: No recent state check of tenure has covered every member.
              runbook: docs/operations/runbooks.md#tenurestatecheckoverdue
      - {alertname: TenureProblem, eval_time: 20m}
      - {alertname: TenureStateCheckOverdue, eval_time: 28m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="disk_nearly_full"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureDiskNearlyFull, eval_time: 9m}
      - alertname: TenureDiskNearlyFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: disk_nearly_full, severity: critical}
            exp_annotations:
              summary: The data disk of a is nearly full.
              runbook: docs/operations/runbooks.md#tenuredisknearlyfull
      - {alertname: TenureDiskNearlyFull, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="seal_provider_failing"}
        values: 0x4 1x2 0x40
      - series: tenure_problem{job="tenure",instance="a",kind="seal_check_failed"}
        values: 0x7 1x16 0x20
    alert_rule_test:
      - {alertname: TenureSealProviderFailing, eval_time: 9m}
      - alertname: TenureSealProviderFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, severity: critical}
            exp_annotations:
              summary: The seal provider fails for a, which may stay sealed after a restart.
              runbook: docs/operations/runbooks.md#tenuresealproviderfailing
      - {alertname: TenureSealProviderFailing, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="certificate_expiring"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureCertificateExpiring, eval_time: 9m}
      - alertname: TenureCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: certificate_expiring, severity: warning}
            exp_annotations:
              summary: A TLS certificate of a is near its expiry.
              runbook: docs/operations/runbooks.md#tenurecertificateexpiring
      - {alertname: TenureCertificateExpiring, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_tls_certificate_expiry_timestamp_seconds{job="tenure",instance="a"}
        values: 270x24 86400x20
    alert_rule_test:
      - {alertname: TenureCertificateExpired, eval_time: 4m}
      - alertname: TenureCertificateExpired
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, severity: critical}
            exp_annotations:
              summary: A TLS certificate of a has expired.
              runbook: docs/operations/runbooks.md#tenurecertificateexpired
      - {alertname: TenureCertificateExpired, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="revocation_backlog"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureRevocationBacklog, eval_time: 9m}
      - alertname: TenureRevocationBacklog
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: Revocations in tenure are overdue, so revoked credentials may still work.
              runbook: docs/operations/runbooks.md#tenurerevocationbacklog
      - {alertname: TenureRevocationBacklog, eval_time: 26m}
  # A failover at 15m, after which no node reports the problem for a minute.
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="password_rotation_overdue"}
        values: 0x4 1x9 0x29
      - series: tenure_problem{job="tenure",instance="b",kind="password_rotation_overdue"}
        values: 0x15 1x8 0x19
    alert_rule_test:
      - {alertname: TenurePasswordRotationOverdue, eval_time: 9m}
      - alertname: TenurePasswordRotationOverdue
        eval_time: 10m
        exp_alerts: &rotation_overdue
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: A static role of tenure is overdue for its password rotation.
              runbook: docs/operations/runbooks.md#tenurepasswordrotationoverdue
      - {alertname: TenureProblem, eval_time: 14m}
      - {alertname: TenurePasswordRotationOverdue, eval_time: 16m, exp_alerts: *rotation_overdue}
      - {alertname: TenurePasswordRotationOverdue, eval_time: 28m}
  # One failure every ten minutes, the longest backoff, from 5m to 45m. Node a restarts at 20m, and b takes over.
  - interval: 1m
    input_series:
      - series: tenure_password_rotation_failures_total{job="tenure",instance="a"}
        values: 0x4 1x9 2x4 0x50
      - series: tenure_password_rotation_failures_total{job="tenure",instance="b"}
        values: 0x24 1x9 2x9 3x25
      # A database restarts, and many attempts fail within three minutes.
      - series: tenure_password_rotation_failures_total{job="brief",instance="a"}
        values: 0x4 50 70 80x63
    alert_rule_test:
      - {alertname: TenurePasswordRotationsFailing, eval_time: 15m}
      - {alertname: TenurePasswordRotationsFailing, eval_time: 34m}
      - alertname: TenurePasswordRotationsFailing
        eval_time: 35m
        exp_alerts: &rotations_failing
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: Password rotations in tenure keep failing.
              runbook: docs/operations/runbooks.md#tenurepasswordrotationsfailing
      - {alertname: TenurePasswordRotationsFailing, eval_time: 54m, exp_alerts: *rotations_failing}
      - {alertname: TenurePasswordRotationsFailing, eval_time: 61m}
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="backup_overdue"}
        values: 0x4 1x19 0x20
    alert_rule_test:
      - {alertname: TenureBackupOverdue, eval_time: 9m}
      - alertname: TenureBackupOverdue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: A scheduled snapshot of tenure is overdue.
              runbook: docs/operations/runbooks.md#tenurebackupoverdue
      - {alertname: TenureBackupOverdue, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_quota_lease_count_used{job="tenure",instance="a",name="jobs"}
        values: 89x4 90x19 10x20
      - series: tenure_quota_lease_count_max{job="tenure",instance="a",name="jobs"}
        values: 100x45
    alert_rule_test:
      - {alertname: TenureLeaseQuotaNearlyFull, eval_time: 9m}
      - alertname: TenureLeaseQuotaNearlyFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, name: jobs, severity: warning}
            exp_annotations:
              summary: The lease count quota jobs of tenure is at least 90% full.
              runbook: docs/operations/runbooks.md#tenureleasequotanearlyfull
      - {alertname: TenureLeaseQuotaNearlyFull, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_tokens{job="tenure",instance="a"}
        values: 1000x4 31000+30000x19 1000x20
      # A large, steady cluster in which a new node catches up.
      - series: tenure_tokens{job="steady",instance="a"}
        values: 5000000+100x45
      - series: tenure_tokens{job="steady",instance="b"}
        values: 0 0 5000000x43
    alert_rule_test:
      - {alertname: TenureTokensGrowing, eval_time: 7m}
      - alertname: TenureTokensGrowing
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: tenure has gained 120k stored tokens.
              runbook: docs/operations/runbooks.md#tenuretokensgrowing
      - {alertname: TenureTokensGrowing, eval_time: 26m}
  - interval: 1m
    input_series:
      - series: tenure_tokens{job="tenure",instance="a"}
        values: 0+600x340
    alert_rule_test:
      - {alertname: TenureTokensGrowing, eval_time: 335m}
      - alertname: TenureTokensGrowing
        eval_time: 340m
        exp_alerts:
          - exp_labels: {job: tenure, severity: warning}
            exp_annotations:
              summary: tenure has gained 204k stored tokens.
              runbook: docs/operations/runbooks.md#tenuretokensgrowing
  - interval: 1m
    input_series:
      - series: tenure_problem{job="tenure",instance="a",kind="clock_skew"}
        values: 0x4 1x19 0x20
      - series: tenure_problem{job="tenure",instance="a",kind="dead_voter"}
        values: 1x45
      - series: tenure_problem{job="tenure",instance="a",kind="no_quorum"}
        values: 1x45
    alert_rule_test:
      - {alertname: TenureProblem, eval_time: 9m}
      - alertname: TenureProblem
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: tenure, instance: a, kind: clock_skew, severity: warning}
            exp_annotations:
              summary: a reports the problem clock_skew.
              runbook: docs/operations/runbooks.md#tenureproblem
      - {alertname: TenureProblem, eval_time: 26m}
