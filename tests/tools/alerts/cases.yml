# Cases for "promtool test rules". The script beside this file copies docs/alerts.yml to rules.yml.
# Each case lists all alerts that fire in it. Samples are 15 seconds apart, and a failed scrape makes a series stale.
# The script also runs each case with every fourth sample only, so its result must hold for scrapes once a minute.
rule_files: [rules.yml]
evaluation_interval: 15s

tests:
  - name: a silent PD restarts the unit again and again
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1 1 0 0 1 1
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf
          Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf
          Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf Inf stale _ Inf Inf
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="BackupIsDown", instance="a"}', value: 1}
          - {labels: '{alertname="BackupIsStale", instance="a"}', value: 1}
          - {labels: '{alertname="BackupCopyIsStale", instance="a"}', value: 1}

  - name: a slow crash loop fails few scrapes
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x14 0 1x14 0 1x14 0
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 1000x14 stale 1000x14 stale 1000x14 stale
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 1000x14 stale 1000x14 stale 1000x14 stale
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="BackupIsStale", instance="a"}', value: 1}
          - {labels: '{alertname="BackupCopyIsStale", instance="a"}', value: 1}

  - name: one job of two dies after ten minutes
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x80
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x80
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x80
      - series: up{job="tikvx-backup", instance="b"}
        values: 1x39 0x40
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="b"}
        values: 20x39 stale
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="b"}
        values: 20x39 stale
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="BackupIsDown", instance="b"}', value: 1}

  - name: a healthy day, with a reboot of a minute at noon
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x2879 0x3 1x2880
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 30x2879 stale _x3 Inf 30x2879
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 60x2879 stale _x3 Inf 60x2879
      - series: tikvx_backup_base_age_seconds{job="tikvx-backup", instance="a"}
        values: 0+15x2879 stale _x3 Inf 43275+15x2879
      - series: tikvx_backup_copy_base_age_seconds{job="tikvx-backup", instance="a"}
        values: 0+15x2879 stale _x3 Inf 43275+15x2879
      - series: tikvx_backup_position_ahead_seconds{job="tikvx-backup", instance="a"}
        values: 0x2879 stale _x3 0 0x2879
      - series: tikvx_backup_folder_gaps{job="tikvx-backup", instance="a"}
        values: 0x2879 stale _x3 0 0x2879
      - series: tikvx_backup_folder_mismatches{job="tikvx-backup", instance="a"}
        values: 0x2879 stale _x3 0 0x2879
    promql_expr_test:
      - expr: group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 24h
        exp_samples: []

  - name: a reboot takes nearly two minutes
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x59 0x6 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 30x59 stale _x6 Inf Inf 30x58
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 60x59 stale _x6 Inf Inf 60x58
    promql_expr_test:
      - expr: group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples: []

  - name: no backup is scraped
    interval: 15s
    input_series: []
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="BackupIsAbsent"}', value: 1}

  - name: one job of two lacks --copy-to
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x60
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x60
      - series: up{job="tikvx-backup", instance="b"}
        values: 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="b"}
        values: 20x60
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="BackupCopyIsAbsent", instance="b"}', value: 1}

  - name: one job's position stalls, and another's bucket is down
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 0+15x60
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 0+15x60
      - series: up{job="tikvx-backup", instance="b"}
        values: 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="b"}
        values: 20x60
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="b"}
        values: 600+15x60
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="BackupIsStale", instance="a"}', value: 1}
          - {labels: '{alertname="BackupCopyIsStale", instance="b"}', value: 1}

  - name: bases fail
    interval: 15s
    input_series:
      - series: up{job="tikvx-backup", instance="a"}
        values: 1x60
      - series: tikvx_backup_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x60
      - series: tikvx_backup_copy_position_age_seconds{job="tikvx-backup", instance="a"}
        values: 20x60
      - series: tikvx_backup_base_age_seconds{job="tikvx-backup", instance="a"}
        values: 172800+15x60
      - series: tikvx_backup_copy_base_age_seconds{job="tikvx-backup", instance="a"}
        values: 172800+15x60
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="BackupIsStale", instance="a"}', value: 1}
          - {labels: '{alertname="BackupCopyIsStale", instance="a"}', value: 1}

  - name: a wrong clock, a gap and a mismatch
    interval: 15s
    input_series:
      - series: tikvx_backup_position_ahead_seconds{job="tikvx-backup", instance="a"}
        values: 90x4
      - series: tikvx_backup_folder_gaps{job="tikvx-backup", instance="b"}
        values: 1x4
      - series: tikvx_backup_folder_mismatches{job="tikvx-backup", instance="b"}
        values: 0x4
      - series: tikvx_backup_folder_gaps{job="tikvx-backup", instance="c"}
        values: 0x4
      - series: tikvx_backup_folder_mismatches{job="tikvx-backup", instance="c"}
        values: 1x4
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="BackupClockIsWrong", instance="a"}', value: 1}
          - {labels: '{alertname="BackupIsIncomplete", instance="b"}', value: 1}
          - {labels: '{alertname="BackupIsIncomplete", instance="c"}', value: 1}

  - name: one copy has a gap across a restart, and another until a vanished object is uploaded again
    interval: 15s
    input_series:
      - series: tikvx_backup_copy_gaps{job="tikvx-backup", instance="a"}
        values: 1x19 stale _ 0 1x20
      - series: tikvx_backup_copy_gaps{job="tikvx-backup", instance="b"}
        values: 0x3 1x3 0x35
    promql_expr_test:
      - expr: group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[9m]))
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="BackupCopyHasAGap", instance="a"}', value: 1}
          - {labels: '{alertname="BackupIsAbsent"}', value: 1}

  # The cases of the client's rules have no backup, so they leave out its alerts.
  - name: a healthy day with pessimistic transactions begins with a cold cache
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x60
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+1x60
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+500x60
      - series: tikvx_pd_wait_seconds_sum{job="app", instance="a", kind="timestamp"}
        values: 0+1x60
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="timestamp"}
        values: 0+1000x60
      - series: tikvx_replica_reads_total{job="app", instance="a", kind="stale"}
        values: 0+300x60
      - series: tikvx_replica_read_fallbacks_total{job="app", instance="a", kind="stale"}
        values: 0+3x60
      - series: tikvx_store_state{job="app", instance="a", store="1"}
        values: 0x20 1 2 0x37
      - series: tikvx_timestamp_age_seconds{job="app", instance="a"}
        values: 2x60
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="region"}
        values: 0+500x4 2000+1x55
      - series: tikvx_request_failures_total{job="app", instance="a", store="1", reason="not leader"}
        values: 0+2x60
      - series: tikvx_pauses_total{job="app", instance="a", reason="txnTurn"}
        values: 0+1000x60
      - series: tikvx_pause_seconds_total{job="app", instance="a", reason="txnTurn"}
        values: 0+0.01x60
      - series: tikvx_lock_wait_seconds_total{job="app", instance="a"}
        values: 0+0.2x60
      - series: tikvx_locks_met_total{job="app", instance="a", result="resolved"}
        values: 0+3x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples: []

  - name: one store is slow
    interval: 15s
    input_series:
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+1x60
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+500x60
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="2"}
        values: 0+35x60
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="2"}
        values: 0+500x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StoreIsSlow", store="2"}', value: 1}

  - name: one store is dead
    interval: 15s
    input_series:
      - series: tikvx_store_state{job="app", instance="a", store="1"}
        values: 0x60
      - series: tikvx_store_state{job="app", instance="a", store="2"}
        values: 0x9 1 2x49
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StoreIsUnreachable", store="2"}', value: 1}

  - name: a store crashes again and again, and is down for three minutes each time
    interval: 15s
    input_series:
      - series: tikvx_store_state{job="app", instance="a", store="1"}
        values: 0x7 2x11 0x7 2x11 0x7 2x11 0
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StoreIsUnreachable", store="1"}', value: 1}

  - name: timestamps are slow
    interval: 15s
    input_series:
      - series: tikvx_pd_wait_seconds_sum{job="app", instance="a", kind="timestamp"}
        values: 0+100x60
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="timestamp"}
        values: 0+1000x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TimestampsAreSlow"}', value: 1}

  - name: PD is unreachable
    interval: 15s
    input_series:
      - series: tikvx_timestamp_age_seconds{job="app", instance="a"}
        values: 2+15x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PDIsUnreachable"}', value: 1}

  - name: an idle client fetches a timestamp only once a minute
    interval: 15s
    input_series:
      - series: tikvx_timestamp_age_seconds{job="app", instance="a"}
        values: 14 29 44 59 14 29 44 59 14 29 44 59 14 29 44 59
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[3m]))
        eval_time: 3m
        exp_samples: []

  - name: the region cache stays cold
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x60
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="region"}
        values: 0+300x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="RegionCacheMisses"}', value: 1}

  - name: regions keep splitting, which causes no lookups
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x60
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="region"}
        values: 1x60
      - series: tikvx_request_failures_total{job="app", instance="a", store="1", reason="epoch not match"}
        values: 0+200x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="RegionCacheMisses"}', value: 1}

  - name: transactions of one client queue for a hot key
    interval: 15s
    input_series:
      - series: tikvx_lock_wait_seconds_total{job="app", instance="a"}
        values: 0x60
      - series: tikvx_pause_seconds_total{job="app", instance="a", reason="txnTurn"}
        values: 0+60x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KeysAreContended"}', value: 1}

  - name: several clients wait for a hot key
    interval: 15s
    input_series:
      - series: tikvx_lock_wait_seconds_total{job="app", instance="a"}
        values: 0+60x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KeysAreContended"}', value: 1}

  - name: readers follow a writer closely, and resolve its committed secondaries
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x120
      - series: tikvx_locks_met_total{job="app", instance="a", result="resolved"}
        values: 0+45x120
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[30m]))
        eval_time: 30m
        exp_samples: []

  - name: after 20 minutes, a client keeps crashing
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x120
      - series: tikvx_locks_met_total{job="app", instance="a", result="resolved"}
        values: 0+3x79 240+100x40
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="LocksAreLeftBehind"}', value: 1}

  - name: replicas lag
    interval: 15s
    input_series:
      - series: tikvx_replica_reads_total{job="app", instance="a", kind="stale"}
        values: 0+300x60
      - series: tikvx_replica_read_fallbacks_total{job="app", instance="a", kind="stale"}
        values: 0+150x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ReadsFallBack"}', value: 1}

  - name: six callers of Update conflict on one key, in a process with many other commits
    interval: 15s
    input_series:
      - series: tikvx_commits_total{job="app", instance="a", outcome="committed"}
        values: 0+15000x60
      - series: tikvx_pauses_total{job="app", instance="a", reason="txnRetry"}
        values: 0+450x60
      - series: tikvx_pause_seconds_total{job="app", instance="a", reason="txnRetry"}
        values: 0+10x60
      - series: tikvx_repeated_conflicts_total{job="app", instance="a"}
        values: 0+270x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KeysAreContended"}', value: 1}

  - name: callers of Commit conflict on one key
    interval: 15s
    input_series:
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="ok"}
        values: 0+75x60
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="write conflict"}
        values: 0+300x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KeysAreContended"}', value: 1}

  - name: a busy process queues for a hot key
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_sum{job="app", instance="a", command="Get"}
        values: 0+750x60
      - series: tikvx_lock_wait_seconds_total{job="app", instance="a"}
        values: 0+90x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KeysAreContended"}', value: 1}

  - name: a busy process has ordinary conflicts and lock waits
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_sum{job="app", instance="a", command="Get"}
        values: 0+1500x60
      - series: tikvx_lock_wait_seconds_total{job="app", instance="a"}
        values: 0+25x60
      - series: tikvx_pauses_total{job="app", instance="a", reason="txnRetry"}
        values: 0+4000x60
      - series: tikvx_pause_seconds_total{job="app", instance="a", reason="txnRetry"}
        values: 0+4x60
      - series: tikvx_repeated_conflicts_total{job="app", instance="a"}
        values: 0+300x60
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="ok"}
        values: 0+15000x60
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="write conflict"}
        values: 0+800x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples: []

  - name: an idle service has few requests, which are slow, miss the cache and conflict
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+2x120
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+0.2x120
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+2x120
      - series: tikvx_pd_wait_seconds_sum{job="app", instance="a", kind="timestamp"}
        values: 0+0.1x120
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="timestamp"}
        values: 0+1x120
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="region"}
        values: 0+1x120
      - series: tikvx_locks_met_total{job="app", instance="a", result="resolved"}
        values: 0x79 1+1x40
      - series: tikvx_replica_reads_total{job="app", instance="a", kind="stale"}
        values: 0+1x120
      - series: tikvx_replica_read_fallbacks_total{job="app", instance="a", kind="stale"}
        values: 0+1x120
      - series: tikvx_pauses_total{job="app", instance="a", reason="txnRetry"}
        values: 0+1x120
      - series: tikvx_repeated_conflicts_total{job="app", instance="a"}
        values: 0+1x120
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="ok"}
        values: 0+1x120
      - series: tikvx_call_duration_seconds_count{job="app", instance="a", call="commit", result="write conflict"}
        values: 0+1x120
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[30m]))
        eval_time: 30m
        exp_samples: []

  - name: a busy morning follows an idle night
    interval: 15s
    input_series:
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1x79 1500+1500x80
      - series: tikvx_locks_met_total{job="app", instance="a", result="resolved"}
        values: 0x79 45+45x80
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[40m]))
        eval_time: 40m
        exp_samples: []

  - name: a store restarts within a minute, PD elects a leader, and the client restarts
    interval: 15s
    input_series:
      - series: tikvx_store_state{job="app", instance="a", store="1"}
        values: 0x7 1 2x2 0x19 stale _x3 0x24
      - series: tikvx_timestamp_age_seconds{job="app", instance="a"}
        values: 2x19 17 32 47 2x8 stale _x3 2x24
      - series: tikvx_request_duration_seconds_count{job="app", instance="a", command="Get"}
        values: 0+1500x31 stale _x3 0+1500x24
      - series: tikvx_request_failures_total{job="app", instance="a", store="1", reason="not leader"}
        values: 0x7 500+500x7 4000x15 stale
      - series: tikvx_pd_wait_seconds_count{job="app", instance="a", kind="region"}
        values: 900x31 stale _x3 0+300x3 900x20
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+1x7 300+1x23 stale _x3 0+1x24
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+500x31 stale _x3 0+500x24
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples: []

  - name: one store is slow and another is dead, and scrapes fail in every fourth minute
    interval: 15s
    input_series:
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+35x11 stale _x3 560+35x11 stale _x3 1120+35x11 stale _x3 1680+35x11 stale _x3
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+500x11 stale _x3 8000+500x11 stale _x3 16000+500x11 stale _x3 24000+500x11 stale _x3
      - series: tikvx_store_state{job="app", instance="a", store="2"}
        values: 2x11 stale _x3 2x11 stale _x3 2x11 stale _x3 2x11 stale _x3
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StoreIsSlow", store="1"}', value: 1}
          - {labels: '{alertname="StoreIsUnreachable", store="2"}', value: 1}

  - name: a store is so slow that its one caller sends few requests
    interval: 15s
    input_series:
      - series: tikvx_store_request_duration_seconds_sum{job="app", instance="a", store="1"}
        values: 0+15x60
      - series: tikvx_store_request_duration_seconds_count{job="app", instance="a", store="1"}
        values: 0+3x60
    promql_expr_test:
      - expr: group by (alertname, store) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StoreIsSlow", store="1"}', value: 1}

  - name: one feed is stuck while its process restarts, and another has caught up after ten minutes
    interval: 15s
    input_series:
      - series: tikvx_feed_lag_seconds{job="app", instance="a"}
        values: 1000+15x11 stale _x3 1240+15x11 stale _x3 1480+15x11 stale _x3 1720+15x11 stale _x3
      - series: tikvx_feed_lag_seconds{job="app", instance="b"}
        values: 0+15x40 2x20
    promql_expr_test:
      - expr: group by (alertname, instance) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[15m]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="FeedIsBehind", instance="a"}', value: 1}

  - name: no process sweeps the tables of one job, and another job has removed a backlog within five minutes
    interval: 1m
    input_series:
      - series: tikvx_sweep_lag_seconds{job="app", instance="a"}
        values: 7300+60x15 stale _x3 8500+60x25
      - series: tikvx_sweep_lag_seconds{job="other", instance="b"}
        values: 90000-15000x5 30x40
    promql_expr_test:
      - expr: group by (alertname, job) (count_over_time(ALERTS{alertstate="firing", alertname!~"Backup.*"}[45m]))
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="TableIsNotSwept", job="app"}', value: 1}
