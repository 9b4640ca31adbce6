# Prometheus alert rules for Tenure. A cluster is the set of targets that share the labels `job` and,
# on Kubernetes, `namespace`. The `runbook` annotation names a section of Tenure's documentation.
groups:
  - name: tenure-availability
    rules:
      # A job counts as a Tenure cluster for a day after it last exported a Tenure metric. The job
      # named below always does, even if no scrape has ever succeeded: change it to yours.
      - alert: TenureClusterDown
        expr: |
          count by (namespace, job) (last_over_time(tenure_active[1d]) or up{job="tenure"})
          unless count by (namespace, job) (tenure_active)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds to scrapes."
          runbook: docs/operations/runbooks.md#tenureclusterdown
      - alert: TenureNoActiveNode
        expr: max by (namespace, job) (tenure_active) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no active node, so it serves no requests."
          runbook: docs/operations/runbooks.md#tenurenoactivenode
      # A read replica that loses its leader does not endanger the quorum. It raises TenureProblem.
      - alert: TenureNoQuorum
        expr: |
          tenure_problem{kind="no_quorum"} == 1
          unless on (namespace, job, instance) tenure_raft_non_voter == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a leader with a quorum."
          runbook: docs/operations/runbooks.md#tenurenoquorum
      - alert: TenureNodeDown
        expr: up == 0 and on (namespace, job) last_over_time(tenure_active[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes."
          runbook: docs/operations/runbooks.md#tenurenodedown
      - alert: TenureNodeSealed
        expr: tenure_unsealed == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is sealed or not initialized."
          runbook: docs/operations/runbooks.md#tenurenodesealed
      # This alert and the next ignore reports from read replicas, whose own link may be at fault.
      - alert: TenureDeadVoter
        expr: |
          max by (namespace, job) (tenure_problem{kind="dead_voter"}
            unless on (namespace, job, instance) tenure_raft_non_voter == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A voter of {{ $labels.job }} does not respond to its peers."
          runbook: docs/operations/runbooks.md#tenuredeadvoter
      - alert: TenureDeadNonVoter
        expr: |
          max by (namespace, job) (tenure_problem{kind="dead_non_voter"}
            unless on (namespace, job, instance) tenure_raft_non_voter == 1) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A read replica of {{ $labels.job }} does not respond to the voters. The quorum is not affected."
          runbook: docs/operations/runbooks.md#tenuredeadnonvoter
      # A rolling restart takes up to one election per node.
      - alert: TenureFrequentElections
        expr: |
          max by (namespace, job) (tenure_raft_term)
          - max by (namespace, job) (tenure_raft_term offset 15m > 0) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} held more than five elections in 15 minutes."
          runbook: docs/operations/runbooks.md#tenurefrequentelections
      - alert: TenureHighErrorRate
        expr: |
          sum by (namespace, job) (rate(tenure_requests_total{method!~".*[Hh]ealth.*",
            code=~"INTERNAL|UNAVAILABLE|DEADLINE_EXCEEDED|DATA_LOSS|UNKNOWN"}[5m]))
          / sum by (namespace, job) (rate(tenure_requests_total{method!~".*[Hh]ealth.*"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5% of the requests to {{ $labels.job }} fail with a server error."
          runbook: docs/operations/runbooks.md#tenurehigherrorrate
      - alert: TenureLoadShedding
        expr: sum by (namespace, job, instance) (rate(tenure_requests_shed_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps rejecting requests at a resource limit."
          runbook: docs/operations/runbooks.md#tenureloadshedding

  - name: tenure-problems
    rules:
      - alert: TenureAuditBlocked
        expr: tenure_problem{kind="audit_blocked"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No audit device works on {{ $labels.instance }}, so it rejects requests."
          runbook: docs/operations/runbooks.md#tenureauditblocked
      - alert: TenureAuditRecordsDropped
        expr: max_over_time(tenure_problem{kind="audit_records_dropped"}[5m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "An audit collector may have missed records from {{ $labels.instance }}."
          runbook: docs/operations/runbooks.md#tenureauditrecordsdropped
      - alert: TenureStorageReadError
        expr: tenure_problem{kind="storage_read_error"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} failed to read its own data."
          runbook: docs/operations/runbooks.md#tenurestoragereaderror
      - alert: TenureStorageRepaired
        expr: tenure_problem{kind="storage_repaired"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} repaired damaged files, so its disk may be failing."
          runbook: docs/operations/runbooks.md#tenurestoragerepaired
      - alert: TenureStateDiverged
        expr: tenure_problem{kind="state_diverged"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from the majority's."
          runbook: docs/operations/runbooks.md#tenurestatediverged
      # Only the active node reports this problem. The range keeps the alert firing across a failover.
      - alert: TenureStateCheckFailed
        expr: max by (namespace, job) (max_over_time(tenure_problem{kind="state_check_failed"}[2m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "The last state check of {{ $labels.job }} found damage or differing states."
          runbook: docs/operations/runbooks.md#tenurestatecheckfailed
      - alert: TenureStateCheckOverdue
        expr: max by (namespace, job) (tenure_problem{kind="state_check_overdue"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No recent state check of {{ $labels.job }} has covered every member."
          runbook: docs/operations/runbooks.md#tenurestatecheckoverdue
      - alert: TenureDiskNearlyFull
        expr: tenure_problem{kind="disk_nearly_full"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full."
          runbook: docs/operations/runbooks.md#tenuredisknearlyfull
      - alert: TenureSealProviderFailing
        expr: |
          max by (namespace, job, instance) (
            tenure_problem{kind=~"seal_provider_failing|seal_check_failed"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The seal provider fails for {{ $labels.instance }}, which may stay sealed after a restart."
          runbook: docs/operations/runbooks.md#tenuresealproviderfailing
      - alert: TenureCertificateExpiring
        expr: tenure_problem{kind="certificate_expiring"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} is near its expiry."
          runbook: docs/operations/runbooks.md#tenurecertificateexpiring
      - alert: TenureCertificateExpired
        expr: tenure_tls_certificate_expiry_timestamp_seconds < time()
        labels: {severity: critical}
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} has expired."
          runbook: docs/operations/runbooks.md#tenurecertificateexpired
      - alert: TenureRevocationBacklog
        expr: max by (namespace, job) (tenure_problem{kind="revocation_backlog"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Revocations in {{ $labels.job }} are overdue, so revoked credentials may still work."
          runbook: docs/operations/runbooks.md#tenurerevocationbacklog
      # Only the active node reports this problem. The range keeps the alert firing across a failover.
      - alert: TenurePasswordRotationOverdue
        expr: max by (namespace, job) (max_over_time(tenure_problem{kind="password_rotation_overdue"}[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A static role of {{ $labels.job }} is overdue for its password rotation."
          runbook: docs/operations/runbooks.md#tenurepasswordrotationoverdue
      # The range exceeds the longest retry backoff, ten minutes. A short outage leaves it before the alert fires.
      - alert: TenurePasswordRotationsFailing
        expr: sum by (namespace, job) (increase(tenure_password_rotation_failures_total[15m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Password rotations in {{ $labels.job }} keep failing."
          runbook: docs/operations/runbooks.md#tenurepasswordrotationsfailing
      - alert: TenureBackupOverdue
        expr: max by (namespace, job) (tenure_problem{kind="backup_overdue"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A scheduled snapshot of {{ $labels.job }} is overdue."
          runbook: docs/operations/runbooks.md#tenurebackupoverdue
      - alert: TenureLeaseQuotaNearlyFull
        expr: |
          max by (namespace, job, name) (
            tenure_quota_lease_count_used / tenure_quota_lease_count_max) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The lease count quota {{ $labels.name }} of {{ $labels.job }} is at least 90% full."
          runbook: docs/operations/runbooks.md#tenureleasequotanearlyfull
      # Needs no quota. The nodes are combined first, so that one that catches up does not count.
      - alert: TenureTokensGrowing
        expr: |
          (max by (namespace, job) (tenure_tokens)
            - min_over_time((max by (namespace, job) (tenure_tokens))[1h:1m]) > 50000)
          or (max by (namespace, job) (tenure_tokens)
            - min_over_time((max by (namespace, job) (tenure_tokens))[1d:10m]) > 200000)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has gained {{ $value | humanize }} stored tokens."
          runbook: docs/operations/runbooks.md#tenuretokensgrowing
      # Every problem that has no alert of its own.
      - alert: TenureProblem
        expr: |
          tenure_problem{
            kind!~"audit_blocked|audit_records_dropped",
            kind!~"backup_overdue|certificate_expiring|dead_non_voter|dead_voter|disk_nearly_full",
            kind!~"no_quorum|password_rotation_overdue|revocation_backlog|seal_check_failed|seal_provider_failing",
            kind!~"state_check_failed|state_check_overdue|state_diverged|storage_read_error|storage_repaired"
          } == 1
          or (tenure_problem{kind="no_quorum"} == 1
            and on (namespace, job, instance) tenure_raft_non_voter == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.kind }}."
          runbook: docs/operations/runbooks.md#tenureproblem
