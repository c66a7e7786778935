# Alert rules for tikvx. Add this file to rule_files in the configuration of Prometheus, and scrape at least once a
# minute.
groups:
  # These rules detect the symptoms in monitoring.md, which gives their causes and remedies. They suit short
  # transactions within one data center. clamp_min keeps a few slow requests of an idle service from firing an alert.
  - name: tikvx-client
    rules:
      # Raise the threshold if most requests are large scans.
      - alert: StoreIsSlow
        expr: sum by (job, store) (rate(tikvx_store_request_duration_seconds_sum[3m]))
          / clamp_min(sum by (job, store) (rate(tikvx_store_request_duration_seconds_count[3m])), 1) > 0.05
        for: 5m
      - alert: StoreIsUnreachable
        expr: max by (job, store) (tikvx_store_state) == 2
        for: 1m
      - alert: TimestampsAreSlow
        expr: sum by (job) (rate(tikvx_pd_wait_seconds_sum{kind="timestamp"}[3m]))
          / clamp_min(sum by (job) (rate(tikvx_pd_wait_seconds_count{kind="timestamp"}[3m])), 1) > 0.05
        for: 5m
      # The threshold must exceed PDOptions.ClockInterval.
      - alert: PDIsUnreachable
        expr: tikvx_timestamp_age_seconds > 90
        for: 1m
      - alert: RegionCacheMisses
        expr: sum by (job) (rate(tikvx_pd_wait_seconds_count{kind="region"}[3m])
          or rate(tikvx_request_failures_total{reason=~"epoch not match|not leader|region not found|key not in region"}[3m]))
          / clamp_min(sum by (job) (rate(tikvx_request_duration_seconds_count[3m])), 20) > 0.05
        for: 10m
      # Calls wait, retries of Update conflict again, or calls of Commit conflict. If you retry transactions yourself
      # instead of using Update, the rule misses a hot key until about a third of the process's commits conflict.
      - alert: KeysAreContended
        expr: sum by (job, instance) (rate(tikvx_lock_wait_seconds_total[3m])
          or rate(tikvx_pause_seconds_total{reason=~"txnTurn|txnRetry"}[3m])
          or -0.05 * rate(tikvx_request_duration_seconds_sum[3m])) > 1
          or sum by (job, instance) (rate(tikvx_repeated_conflicts_total[3m]))
          > 0.5 + 0.3 * sum by (job, instance) (rate(tikvx_pauses_total{reason="txnRetry"}[3m]))
          or sum by (job, instance) (rate(tikvx_call_duration_seconds_count{call="commit", result="write conflict"}[3m]))
          > 0.5 + 0.3 * sum by (job, instance) (rate(tikvx_call_duration_seconds_count{call="commit"}[3m]))
        for: 5m
      # Calls resolve far more locks than in the hour before. Busy keys always cause some.
      - alert: LocksAreLeftBehind
        expr: sum by (job) (rate(tikvx_locks_met_total{result="resolved"}[3m]))
          / clamp_min(sum by (job) (rate(tikvx_request_duration_seconds_count[3m])), 10)
          > 0.02 + 3 * sum by (job) (rate(tikvx_locks_met_total{result="resolved"}[1h] offset 10m))
          / (sum by (job) (rate(tikvx_request_duration_seconds_count[1h] offset 10m)) > 1)
        for: 5m
      - alert: ReadsFallBack
        expr: sum by (job, kind) (rate(tikvx_replica_read_fallbacks_total[3m]))
          / clamp_min(sum by (job, kind) (rate(tikvx_replica_reads_total[3m])), 1) > 0.2
        for: 5m

  - name: tikvx-feed
    rules:
      # A feed is stuck or far behind. A feed that no process runs has no metric.
      - alert: FeedIsBehind
        expr: max_over_time(tikvx_feed_lag_seconds[3m]) > 900
        for: 5m

  - name: tikvx-table
    rules:
      # Expired records of a table have waited for two hours: no process calls Sweep, or it fails or cannot keep up. If
      # you sweep less often than hourly, replace 7200 with twice your interval in seconds.
      - alert: TableIsNotSwept
        expr: max by (job) (max_over_time(tikvx_sweep_lag_seconds[10m])) > 7200
        for: 30m

  # Remove this group if you run no backup. Otherwise give each backup process the flag --metrics, and list it as a
  # static target of the scrape job tikvx-backup. Service discovery may remove a dead target, and BackupIsDown would
  # then not fire. backup.md says how to repair a backup.
  - name: tikvx-backup
    rules:
      - alert: BackupIsDown
        expr: avg_over_time(up{job="tikvx-backup"}[10m]) < 0.8
        for: 5m
      # Recent changes or a recent full snapshot are missing from the folder. The log says why. If you change
      # --base-every, replace 172800 with twice its value in seconds, here and in the next rule.
      - alert: BackupIsStale
        expr: last_over_time(tikvx_backup_position_age_seconds[3m]) > 300
          or last_over_time(tikvx_backup_base_age_seconds[3m]) > 172800
        for: 5m
      # Recent changes or a recent full snapshot are missing from the bucket. The log says why.
      - alert: BackupCopyIsStale
        expr: last_over_time(tikvx_backup_copy_position_age_seconds[3m]) > 900
          or last_over_time(tikvx_backup_copy_base_age_seconds[3m]) > 172800
        for: 5m
      # A recent period cannot be restored from the bucket.
      - alert: BackupCopyHasAGap
        expr: max_over_time(tikvx_backup_copy_gaps[3m]) > 0
        for: 5m
      - alert: BackupIsAbsent
        expr: absent(up{job="tikvx-backup"}) or absent(tikvx_backup_position_age_seconds)
        for: 5m
      # Keep this rule only if every backup has --copy-to.
      - alert: BackupCopyIsAbsent
        expr: tikvx_backup_position_age_seconds unless tikvx_backup_copy_position_age_seconds
        for: 5m
      # PD's clock is ahead of the clock of the job's host.
      - alert: BackupClockIsWrong
        expr: tikvx_backup_position_ahead_seconds > 60
      # The folder has a gap, a mismatch or a damaged file.
      - alert: BackupIsIncomplete
        expr: tikvx_backup_folder_gaps + tikvx_backup_folder_mismatches > 0
