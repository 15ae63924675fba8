# The conditions of etcd's standard alerts, at their lower thresholds, for a single cluster.
# alerts.rs evaluates them on series from real nodes.
groups:
  - name: etcd
    rules:
      - alert: etcdNoLeader
        expr: etcd_server_has_leader < 1
        for: 1m
      - alert: etcdInsufficientMembers
        expr: 2 * sum(up) <= count(up)
        for: 3m
      - alert: etcdMembersDown
        expr: count(up < 1) or count(sum by (To) (rate(etcd_network_peer_sent_failures_total[2m])) > 0.01)
        for: 20m
      - alert: etcdHighNumberOfLeaderChanges
        expr: max(increase(etcd_server_leader_changes_seen_total[15m])) >= 4
        for: 5m
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >
          sum by (instance, grpc_method) (rate(grpc_server_handled_total{grpc_code=~
          "DataLoss|DeadlineExceeded|FailedPrecondition|Internal|ResourceExhausted|Unavailable|Unknown"}[5m]))
          > 0.01 * sum by (instance, grpc_method) (rate(grpc_server_handled_total[5m]))
        for: 10m
      - alert: etcdHighNumberOfFailedProposals
        expr: increase(etcd_server_proposals_failed_total[15m]) > 5 * 15 * 60
        for: 15m
      - alert: etcdGRPCRequestsSlow
        expr: 0.15 < histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{grpc_type="unary"}[5m]))
        for: 10m
      - alert: etcdMemberCommunicationSlow
        expr: 0.15 < histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m]))
        for: 10m
      - alert: etcdHighFsyncDurations
        expr: 0.5 < histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))
        for: 10m
      - alert: etcdHighCommitDurations
        expr: 0.25 < histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket[5m]))
        for: 10m
      - alert: etcdDatabaseQuotaLowSpace
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95
        for: 10m
      - alert: etcdExcessiveDatabaseGrowth
        expr: etcd_server_quota_backend_bytes < predict_linear(etcd_mvcc_db_total_size_in_bytes[4h], 14400)
        for: 10m
      - alert: etcdDatabaseHighFragmentationRatio
        expr: (etcd_mvcc_db_total_size_in_use_in_bytes > 100 * 2^20) < etcd_mvcc_db_total_size_in_bytes / 2
        for: 10m
