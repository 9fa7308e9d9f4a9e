# Alert rules for Prometheus. Each cluster is one job, whose name contains kontiki. See monitoring.md.
groups:
  - name: kontiki
    rules:
      - alert: KontikiNoLeader
        expr: etcd_server_has_leader{job=~".*kontiki.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Server {{ $labels.instance }} knows no leader.
          description: Run kontiki explain.

      - alert: KontikiCannotServe
        expr: kontiki_can_serve{job=~".*kontiki.*"} == 0 and etcd_server_has_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Server {{ $labels.instance }} has a leader, but cannot serve requests.
          description: Run kontiki explain.

      - alert: KontikiMajorityDown
        expr: avg by (job) (up{job=~".*kontiki.*"}) <= 0.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: At least half of the servers of {{ $labels.job }} are down.
          description: Start them again. Without a majority, the cluster accepts no changes.

      - alert: KontikiNoMetrics
        expr: absent(up{job=~".*kontiki.*"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus finds no server.
          description: Check that the servers exist, and that the name of their job contains kontiki.

      - alert: KontikiServerDown
        expr: up{job=~".*kontiki.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.instance }} does not answer Prometheus.
          description: Read its log. Start it again, or replace it.

      - alert: KontikiPeerUnreachable
        expr: max by (job, peer) (kontiki_peer_is_reachable{job=~".*kontiki.*"}) == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.peer }} does not answer the leader.
          description: Run kontiki explain.

      - alert: KontikiPeerBehind
        expr: max by (job, peer) (kontiki_peer_lag_entries{job=~".*kontiki.*"}) > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.peer }} is far behind the leader.
          description: Check its disk and its network.

      - alert: KontikiFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*kontiki.*"}[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader of {{ $labels.job }} changes often.
          description: Look for slow disks and pauses, or raise --election-timeout.

      - alert: KontikiDiskFull
        expr: kontiki_disk_is_full{job=~".*kontiki.*"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full.
          description: Free some space. The server continues by itself.

      - alert: KontikiDiskStalled
        expr: kontiki_disk_is_stalled{job=~".*kontiki.*"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} completes no write.
          description: Check the disk, or replace the server.

      - alert: KontikiDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*kontiki.*"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Writes to the log of {{ $labels.instance }} take more than 100 ms.
          description: Use a faster disk, or one that no other program uses.

      - alert: KontikiStoreFull
        expr: max by (job) (kontiki_store_is_full{job=~".*kontiki.*"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The store of {{ $labels.job }} rejects changes that need space.
          description: Delete keys, or raise --quota-bytes.

      - alert: KontikiStoreAlmostFull
        expr: max by (job) (etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*kontiki.*"} / etcd_server_quota_backend_bytes) > 0.7
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The store of {{ $labels.job }} uses more than 70% of its quota.
          description: Queues refuse jobs at 80%. Delete keys, or raise --quota-bytes.

      - alert: KontikiProcessPauses
        expr: increase(kontiki_event_loop_pauses_total{job=~".*kontiki.*"}[15m]) > 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.instance }} often pauses for longer than an election timeout.
          description: Check for swapping and for limits of the CPU.

      - alert: KontikiRepaired
        expr: kontiki_repairs_total{job=~".*kontiki.*"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.instance }} has found damaged files since its start.
          description: Its log names the files. Check the disk. A restart of the server ends this alert.

      - alert: KontikiRepairPending
        expr: kontiki_repair_pending{job=~".*kontiki.*"} == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Server {{ $labels.instance }} has not completed the repair of its files.
          description: The repair needs a leader among the other servers. See kontiki status.

      - alert: KontikiCertificateExpires
        expr: kontiki_certificate_expiry_timestamp_seconds{job=~".*kontiki.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within 14 days.
          description: Renew it with kontiki certs.

      - alert: KontikiQueuePaused
        expr: max by (job, queue) (kontiki_queue_paused{job=~".*kontiki.*"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The queue {{ $labels.queue }} is paused.
          description: Its jobs wait until kontiki queue resume.

      - alert: KontikiJobsFailed
        expr: max by (job, queue) (kontiki_queue_jobs{job=~".*kontiki.*", state="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The queue {{ $labels.queue }} has {{ $value }} failed jobs.
          description: kontiki queue shows their errors. Retry or clear the jobs to end this alert.

      - alert: KontikiQueueBehind
        expr: >-
          min by (job, queue) (kontiki_queue_oldest_due_seconds{job=~".*kontiki.*"}) > 900
          unless on (job, queue) kontiki_queue_paused == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A job of the queue {{ $labels.queue }} has been due for more than 15 minutes.
          description: Add workers, or look for jobs that hang. See kontiki queue list.
