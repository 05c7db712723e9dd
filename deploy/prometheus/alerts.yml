# Alerts for a Triumvir cluster. docs/run/alerts.md has a section for each, with what to do. `page` means: at
# once, also at night. `ticket` means: on the next working day.
# TriumvirReplicaDown expects the name of the job in prometheus.yml.
groups:
  - name: triumvir
    rules:
      - alert: TriumvirContradiction
        expr: sum by (instance, kind) (triumvir_participant_alarms_total) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} received a message that contradicts its journal ({{ $labels.kind }})"
      - alert: TriumvirEndedOtherwise
        expr: triumvir_participant_ended_otherwise_total > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} ended a prepared transaction differently from the decision"
      - alert: TriumvirMaybeLost
        expr: triumvir_adapter_maybe_lost_total > 0
        labels: { severity: page }
        annotations:
          summary: "After a failover, the database of {{ $labels.instance }} may lack committed transactions"
      - alert: TriumvirNoLeader
        expr: max(triumvir_raft_leader) < 1 or absent(triumvir_raft_leader)
        for: 15s
        labels: { severity: page }
        annotations:
          summary: No replica can get a decision stored, and nothing commits
      - alert: TriumvirInDoubt
        expr: max(triumvir_oldest_in_doubt_seconds) > 60
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "A transaction has waited for a participant for {{ $value | humanizeDuration }}"
      - alert: TriumvirPreparedForAPerson
        expr: triumvir_adapter_for_a_person > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} prepared transactions in the database of {{ $labels.instance }} need an operator"
      - alert: TriumvirDatabaseDown
        expr: triumvir_adapter_up == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot use its database or service"
      - alert: TriumvirMessagesWait
        expr: triumvir_messages_oldest_seconds > 300
        labels: { severity: page }
        annotations:
          summary: "A committed message of {{ $labels.instance }} has waited for the broker for {{ $value | humanizeDuration }}"
      - alert: TriumvirParticipantDown
        expr: max by (participant) (triumvir_participant_session_up) == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The participant {{ $labels.participant }} is not connected to any replica"
      - alert: TriumvirReplicaDown
        expr: up{job="triumvir-replica"} == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The replica {{ $labels.instance }} does not answer; if one more fails, nothing commits"
      - alert: TriumvirReplicaProblem
        expr: max by (replica, problem) (triumvir_replica_problem{problem!="clock"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "Replica {{ $labels.replica }} has a problem: {{ $labels.problem }}"
      - alert: TriumvirWrongClock
        expr: max by (replica) (triumvir_replica_problem{problem="clock"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of replica {{ $labels.replica }} is wrong"
      - alert: TriumvirLeaderChanges
        expr: max(changes(triumvir_raft_term[15m])) >= 4
        labels: { severity: ticket }
        annotations:
          summary: "The leader changed {{ $value }} times within 15 minutes"
      - alert: TriumvirSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(triumvir_storage_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "One in a hundred fsyncs of {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}"
      - alert: TriumvirRecordsNearLimit
        # One participant may use half of the limit, so the first refusals come at 0.5.
        expr: max(triumvir_records_open) / max(triumvir_records_open_max) > 0.4
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the open records are in use; at 50% a participant that is down blocks new transactions"
      - alert: TriumvirCertificateEnds
        expr: triumvir_certificate_end_timestamp_seconds - time() < 14 * 86400
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within two weeks; then other processes refuse it"
      - alert: TriumvirCertificateEnded
        expr: triumvir_certificate_end_timestamp_seconds - time() < 86400
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired or expires within a day; other processes refuse it then"
