# Tests of deploy/prometheus/alerts.yml, for `promtool test rules`. Each alert fires in the first test, and none
# in the second.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 15s
tests:
  - name: a cluster in trouble
    interval: 15s
    input_series:
      - { series: 'triumvir_participant_alarms_total{instance="orders", kind="contradiction"}', values: '0x4 1x80' }
      - { series: 'triumvir_participant_alarms_total{instance="orders", kind="no-branch"}', values: '0x84' }
      - { series: 'triumvir_participant_ended_otherwise_total{instance="stock"}', values: '1x84' }
      - { series: 'triumvir_adapter_maybe_lost_total{instance="stock"}', values: '2x84' }
      - { series: 'triumvir_raft_leader{instance="tv1"}', values: '0x84' }
      - { series: 'triumvir_raft_leader{instance="tv2"}', values: '0x84' }
      # Seen by two replicas.
      - { series: 'triumvir_replica_problem{instance="tv1", replica="3", problem="disk"}', values: '1x84' }
      - { series: 'triumvir_replica_problem{instance="tv2", replica="3", problem="disk"}', values: '1x84' }
      - { series: 'triumvir_replica_problem{instance="tv1", replica="2", problem="clock"}', values: '1x84' }
      - { series: 'triumvir_oldest_in_doubt_seconds{instance="tv1"}', values: '0+15x84' }
      - { series: 'triumvir_adapter_for_a_person{instance="stock"}', values: '3x84' }
      - { series: 'triumvir_adapter_up{instance="stock"}', values: '0x84' }
      - { series: 'triumvir_messages_oldest_seconds{instance="events"}', values: '0+15x84' }
      # Connected to no replica.
      - { series: 'triumvir_participant_session_up{instance="tv1", participant="stock"}', values: '0x84' }
      - { series: 'triumvir_participant_session_up{instance="tv2", participant="stock"}', values: '0x84' }
      # Connected to one replica.
      - { series: 'triumvir_participant_session_up{instance="tv1", participant="orders"}', values: '0x84' }
      - { series: 'triumvir_participant_session_up{instance="tv2", participant="orders"}', values: '1x84' }
      - { series: 'up{job="triumvir-replica", instance="tv3"}', values: '0x84' }
      - { series: 'triumvir_raft_term{instance="tv1"}', values: '1x64 2x4 3x4 4x4 5x4' }
      - { series: 'triumvir_storage_fsync_seconds_bucket{instance="tv1", le="0.1"}', values: '0+10x84' }
      - { series: 'triumvir_storage_fsync_seconds_bucket{instance="tv1", le="0.2"}', values: '0+20x84' }
      - { series: 'triumvir_storage_fsync_seconds_bucket{instance="tv1", le="+Inf"}', values: '0+20x84' }
      - { series: 'triumvir_records_open{instance="tv1"}', values: '45000x84' }
      - { series: 'triumvir_records_open_max{instance="tv1"}', values: '100000x84' }
      # The test begins at the time 0.
      - { series: 'triumvir_certificate_end_timestamp_seconds{instance="tv1"}', values: '1000000x84' }
      - { series: 'triumvir_certificate_end_timestamp_seconds{instance="tv2"}', values: '600x84' }
    alert_rule_test:
      - eval_time: 20m
        alertname: TriumvirCertificateEnds
        exp_alerts:
          - exp_labels: { severity: ticket, instance: tv1 }
            exp_annotations: { summary: 'The certificate of tv1 expires within two weeks; then other processes refuse it' }
          - exp_labels: { severity: ticket, instance: tv2 }
            exp_annotations: { summary: 'The certificate of tv2 expires within two weeks; then other processes refuse it' }
      - eval_time: 20m
        alertname: TriumvirCertificateEnded
        exp_alerts:
          - exp_labels: { severity: page, instance: tv2 }
            exp_annotations: { summary: 'The certificate of tv2 has expired or expires within a day; other processes refuse it then' }
      - eval_time: 30s
        alertname: TriumvirContradiction
        exp_alerts: []
      - eval_time: 20m
        alertname: TriumvirContradiction
        exp_alerts:
          - exp_labels: { severity: page, instance: orders, kind: contradiction }
            exp_annotations: { summary: 'orders received a message that contradicts its journal (contradiction)' }
      - eval_time: 20m
        alertname: TriumvirEndedOtherwise
        exp_alerts:
          - exp_labels: { severity: page, instance: stock }
            exp_annotations: { summary: 'stock ended a prepared transaction differently from the decision' }
      - eval_time: 20m
        alertname: TriumvirMaybeLost
        exp_alerts:
          - exp_labels: { severity: page, instance: stock }
            exp_annotations: { summary: 'After a failover, the database of stock may lack committed transactions' }
      - eval_time: 20m
        alertname: TriumvirNoLeader
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'No replica can get a decision stored, and nothing commits' }
      - eval_time: 20m
        alertname: TriumvirReplicaProblem
        exp_alerts:
          - exp_labels: { severity: page, replica: 3, problem: disk }
            exp_annotations: { summary: 'Replica 3 has a problem: disk' }
      - eval_time: 20m
        alertname: TriumvirWrongClock
        exp_alerts:
          - exp_labels: { severity: ticket, replica: 2 }
            exp_annotations: { summary: 'The clock of replica 2 is wrong' }
      - eval_time: 1m
        alertname: TriumvirInDoubt
        exp_alerts: []
      - eval_time: 20m
        alertname: TriumvirInDoubt
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'A transaction has waited for a participant for 20m 0s' }
      - eval_time: 20m
        alertname: TriumvirPreparedForAPerson
        exp_alerts:
          - exp_labels: { severity: page, instance: stock }
            exp_annotations: { summary: '3 prepared transactions in the database of stock need an operator' }
      - eval_time: 20m
        alertname: TriumvirDatabaseDown
        exp_alerts:
          - exp_labels: { severity: page, instance: stock }
            exp_annotations: { summary: 'stock cannot use its database or service' }
      - eval_time: 4m
        alertname: TriumvirMessagesWait
        exp_alerts: []
      - eval_time: 20m
        alertname: TriumvirMessagesWait
        exp_alerts:
          - exp_labels: { severity: page, instance: events }
            exp_annotations: { summary: 'A committed message of events has waited for the broker for 20m 0s' }
      - eval_time: 4m
        alertname: TriumvirParticipantDown
        exp_alerts: []
      - eval_time: 20m
        alertname: TriumvirParticipantDown
        exp_alerts:
          - exp_labels: { severity: page, participant: stock }
            exp_annotations: { summary: 'The participant stock is not connected to any replica' }
      - eval_time: 20m
        alertname: TriumvirReplicaDown
        exp_alerts:
          - exp_labels: { severity: page, job: triumvir-replica, instance: tv3 }
            exp_annotations: { summary: 'The replica tv3 does not answer; if one more fails, nothing commits' }
      - eval_time: 20m
        alertname: TriumvirLeaderChanges
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: 'The leader changed 4 times within 15 minutes' }
      - eval_time: 20m
        alertname: TriumvirSlowDisk
        exp_alerts:
          - exp_labels: { severity: ticket, instance: tv1 }
            exp_annotations: { summary: 'One in a hundred fsyncs of tv1 takes longer than 198ms' }
      - eval_time: 20m
        alertname: TriumvirRecordsNearLimit
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: '45% of the open records are in use; at 50% a participant that is down blocks new transactions' }

  - name: a healthy cluster
    interval: 15s
    input_series:
      - { series: 'triumvir_participant_alarms_total{instance="orders", kind="contradiction"}', values: '0x84' }
      - { series: 'triumvir_participant_ended_otherwise_total{instance="stock"}', values: '0x84' }
      - { series: 'triumvir_adapter_maybe_lost_total{instance="stock"}', values: '0x84' }
      # One replica has just been restarted.
      - { series: 'triumvir_raft_leader{instance="tv1"}', values: '2x84' }
      - { series: 'triumvir_raft_leader{instance="tv2"}', values: '2x80 0x4' }
      # A normal election.
      - { series: 'triumvir_replica_problem{instance="tv1", replica="1", problem="no-leader"}', values: '0x60 1x2 0x22' }
      - { series: 'triumvir_replica_problem{instance="tv1", replica="2", problem="clock"}', values: '0x84' }
      - { series: 'triumvir_oldest_in_doubt_seconds{instance="tv1"}', values: '0.1x84' }
      - { series: 'triumvir_adapter_for_a_person{instance="stock"}', values: '0x84' }
      - { series: 'triumvir_adapter_up{instance="stock"}', values: '1x84' }
      - { series: 'triumvir_messages_oldest_seconds{instance="events"}', values: '0 0.4x83' }
      - { series: 'triumvir_participant_session_up{instance="tv1", participant="stock"}', values: '1x84' }
      - { series: 'up{job="triumvir-replica", instance="tv1"}', values: '1x84' }
      - { series: 'up{job="triumvir-replica", instance="tv2"}', values: '1x80 0x4' }
      - { series: 'triumvir_raft_term{instance="tv1"}', values: '1x60 2x24' }
      - { series: 'triumvir_storage_fsync_seconds_bucket{instance="tv1", le="0.1"}', values: '0+10x84' }
      - { series: 'triumvir_storage_fsync_seconds_bucket{instance="tv1", le="+Inf"}', values: '0+10x84' }
      - { series: 'triumvir_records_open{instance="tv1"}', values: '200x84' }
      - { series: 'triumvir_records_open_max{instance="tv1"}', values: '100000x84' }
      - { series: 'triumvir_certificate_end_timestamp_seconds{instance="tv1"}', values: '2000000x84' }
    promql_expr_test:
      - eval_time: 20m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []

  - name: no replica answers
    interval: 15s
    input_series:
      - { series: 'up{job="triumvir-replica", instance="tv1"}', values: '0x8' }
    alert_rule_test:
      - eval_time: 1m
        alertname: TriumvirNoLeader
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: 'No replica can get a decision stored, and nothing commits' }
