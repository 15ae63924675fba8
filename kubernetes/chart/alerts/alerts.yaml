# Alerts only for what a person must know. Nothing here repairs itself. tests/interop/kubernetes/alerts.yaml shows when each
# one fires. They need no label of Kubernetes, and the lines below `spec` are a rule file for any Prometheus: see
# docs/guides/monitoring.md.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: raft
  labels:
    app: rep
spec:
  groups:
    - name: raftkv
      rules:
        - alert: RaftkvNoLeader
          expr: max by (namespace, job) (raftkv_has_leader) == 0
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: No node knows a leader; nothing is written or read
            description: >-
              A majority of the members has to be connected. `cltraft status` says what each node waits for.
        # A cluster that has answered within a day is silent, or none has answered. The chart names its own cluster instead.
        - alert: RaftkvGone
          expr: >-
            (count by (namespace, job) (last_over_time(raftkv_build_info[1d]))
            unless count by (namespace, job) (raftkv_build_info))
            or absent_over_time(raftkv_build_info[1d])
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: No node of raftkv answers Prometheus
        - alert: RaftkvNodeMissing
          expr: >-
            max by (namespace, job) (sum by (namespace, job, instance) (raftkv_members))
            > count by (namespace, job) (raftkv_build_info)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: A member does not answer Prometheus
            description: >-
              Its machine or its pod is down. If it is not to come back, remove it with `cltraft member
              remove`, so that it does not count towards the majority.
        # A node that is unready only because it rebuilds its search indexes still votes.
        - alert: RaftkvNoSpare
          expr: >-
            (count by (namespace, job) (raftkv_ready == 1 or ignoring (problem) raftkv_problems{problem="index_rebuild"} > 0)
            <= floor(max by (namespace, job) (raftkv_members{counts_as="voter"}) / 2) + 1)
            and max by (namespace, job) (raftkv_members{counts_as="voter"}) > 2
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: The loss of one more node stops the cluster
            description: "{{ $value }} nodes are ready, which is no more than a majority needs."
        - alert: RaftkvNotReady
          expr: raftkv_ready == 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} is not ready"
            description: GET /readyz on its port says why, in words.
        - alert: RaftkvDamaged
          expr: raftkv_damaged == 1
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} has found its disk damaged"
            description: >-
              It does not vote until it has got the data back from the leader. Look after the disk. While a
              majority is in this state, nobody can be elected.
        - alert: RaftkvDiskFull
          expr: raftkv_disk_space{space="ok"} == 0
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} has too little disk space"
            description: While it leads, it refuses writes that need space. Delete keys, or give it a larger disk.
        - alert: RaftkvSaveFailed
          expr: raftkv_problems{problem="save_failed"} > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} cannot save Redis's files"
            description: Its log has every write, but copies of those files grow old. `cltraft why` names the cause.
        - alert: RaftkvTwoClusters
          expr: raftkv_problems{problem="two_clusters"} > 0
          labels:
            severity: critical
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} knows of a second cluster after a recovery"
            description: Each may have writes that the other lacks. `cltraft why` names both. Choose one.
        - alert: RaftkvStoreFilling
          expr: max by (namespace, job) (raftkv_store_bytes / (raftkv_store_bytes_max > 0)) > 0.8
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The store is {{ $value | humanizePercentage }} full
            description: Look for a queue that grows. Delete keys, or give every node more memory.
        # A store that is nearly empty may grow fast for a while, as during an import.
        - alert: RaftkvStoreFullSoon
          expr: >-
            count by (namespace, job) (predict_linear(raftkv_store_bytes[30m], 4 * 3600) > (raftkv_store_bytes_max > 0)
            and raftkv_store_bytes > raftkv_store_bytes_max / 2) > 0
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: At its present growth, the store is full within four hours
            description: Look for a queue that grows. Delete keys, or give every node more memory.
        # Pops make a full store accept a few writes again, so the gauge is not 1 at every scrape.
        - alert: RaftkvStoreFull
          expr: max by (namespace, job) (max_over_time(raftkv_growth_refused{reason="store"}[2m])) == 1
          labels:
            severity: critical
          annotations:
            summary: The store is full, and refuses writes that make it larger
            description: Reads, pops and deletes go on. Delete keys, or give every node more memory.
        - alert: RaftkvMemoryNearLimit
          expr: process_resident_memory_bytes / (raftkv_memory_limit_bytes > 0) > 0.95
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: A node uses {{ $value | humanizePercentage }} of its memory limit
            description: Compare raftkv_store_bytes and raftkv_store_reclaimable_bytes, and look for slow readers.
        - alert: RaftkvJobsParked
          expr: max by (namespace, job) (raftkv_parked_elements) > 0
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: "{{ $value }} jobs are parked, and do not run"
            description: "`cltraft why` names a queue, and `cltraft queues unpark` puts them back."
        - alert: RaftkvIndexLeavesOutKeys
          expr: max by (namespace, job, index) (raftkv_search_index_left_out_keys) > 0
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The search index {{ $labels.index }} leaves out {{ $value }} keys
            description: No search finds them. FT.INFO names the last one, and the value that does not fit its field.
        - alert: RaftkvIndexNotBuilt
          expr: raftkv_search_index_built_ratio < 1 and delta(raftkv_search_index_built_ratio[2m]) <= 0
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} does not advance in building the search index {{ $labels.index }}"
            description: Its searches fail or wait there. `cltraft why` says whether the node lacks memory.
        - alert: RaftkvSlowDisk
          expr: >-
            histogram_quantile(0.99,
            sum by (namespace, job, pod, instance, le) (rate(raftkv_fsync_seconds_bucket[5m]))) > 0.1
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ or $labels.pod $labels.instance }} waits more than 100 ms for one sync in a hundred"
            description: Writes wait for the disks of a majority. A leader whose sync takes 3 s transfers leadership.
        - alert: RaftkvUnsteadyLeader
          expr: max by (namespace, job) (increase(raftkv_leader_changes_total[15m])) > 5
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: The leader has changed more than five times in 15 minutes
            description: Usually a slow disk, a CPU limit that throttles, or a network that loses packets.
        - alert: RaftkvLagging
          expr: raftkv_peer_lag_entries > 10000
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.peer }} is {{ $value }} entries behind its leader"
        # From kube-state-metrics. A CronJob that has never succeeded counts from its first day.
        - alert: RaftkvBackupOld
          expr: >-
            time() - max by (namespace) (kube_cronjob_status_last_successful_time{cronjob="raft-backup"}
            or kube_cronjob_created{cronjob="raft-backup"}) > 26 * 3600
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The last good backup is older than 26 hours
            description: "`kubectl logs -l app=raft-backup` says why."
        # Only the leader hears from the archiver, and a restarted node has not heard from it yet. From level 10 on,
        # the cluster knows whether its archive was ended on purpose.
        - alert: RaftkvArchiveBehind
          expr: >-
            time() - max by (namespace, job) (max_over_time(raftkv_archive_complete_timestamp_seconds[1d])) > 120
            unless (max by (namespace, job) (raftkv_problems{problem="archive_stopped"}) == 0
            and min by (namespace, job) (raftkv_feature_level) >= 10)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: The continuous backup lacks the writes of the last {{ $value | humanizeDuration }}
            description: The log of `cltraft archive` says why.
        # From kube-state-metrics. Without an archiver that has reported, RaftkvArchiveBehind has no metric.
        - alert: RaftkvArchiveMissing
          expr: >-
            max by (namespace) (kube_deployment_spec_replicas{deployment="raft-archive"}) > 0
            unless count by (namespace) (last_over_time(raftkv_archive_complete_timestamp_seconds{pod=~"raft-[0-9]+"}[1d]))
          for: 15m
          labels:
            severity: warning
          annotations:
            summary: The continuous backup has never stored anything, or not for a day
            description: "`kubectl logs deployment/raft-archive` says why."
        - alert: RaftkvArchiveGap
          expr: sum by (namespace, job) (increase(raftkv_archive_gaps_total[1h])) > 0
          labels:
            severity: warning
          annotations:
            summary: The continuous backup has a new gap, in which no moment can be restored
            description: Entries were gone before they were archived. `cltraft check` prints what the archive covers.
        - alert: RaftkvCertificate
          expr: raftkv_certificate_expires_timestamp_seconds - time() < 14 * 24 * 3600
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "The certificate of {{ or $labels.pod $labels.instance }} expires in less than 14 days"
            description: Afterwards, other nodes and clients refuse its new connections.
        - alert: RaftkvEvenVoters
          expr: max by (namespace, job) (raftkv_members{counts_as="voter"}) % 2 == 0
          for: 1h
          labels:
            severity: info
          annotations:
            summary: The number of voters is even; it bears no more losses than with one voter fewer
