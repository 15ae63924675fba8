# Alerts only for what a person must know. Nothing here repairs itself. tests/interop/kubernetes/alerts.yaml shows when each
# one fires.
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
          expr: max by (namespace) (raftkv_has_leader) == 0
          for: 30s
          labels:
            severity: critical
          annotations:
            summary: No node knows a leader; nothing is written or read
            description: >-
              A majority of the members has to be connected. `cltraft status` says what each node waits for.
        - alert: RaftkvGone
          expr: absent(raftkv_build_info)
          for: 2m
          labels:
            severity: critical
          annotations:
            summary: No node of raftkv answers Prometheus
        - alert: RaftkvNodeMissing
          expr: >-
            max by (namespace) (sum by (namespace, pod) (raftkv_members))
            > count by (namespace) (raftkv_build_info)
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: A member does not answer Prometheus
            description: >-
              Its pod is gone or cannot be scheduled. If it is not to come back, remove it with `cltraft member
              remove`, so that it does not count towards the majority.
        - alert: RaftkvNoSpare
          expr: >-
            (count by (namespace) (raftkv_ready == 1)
            <= floor(max by (namespace) (raftkv_members{counts_as="voter"}) / 2) + 1)
            and max by (namespace) (raftkv_members{counts_as="voter"}) > 2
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
            summary: "{{ $labels.pod }} is not ready"
            description: GET /readyz on its port says why, in words.
        - alert: RaftkvDamaged
          expr: raftkv_damaged == 1
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} has found its disk damaged"
            description: >-
              It does not vote until it has got the data back from the leader. Look after the disk. While a
              majority is in this state, nobody can be elected.
        - alert: RaftkvDiskFull
          expr: raftkv_disk_space{space="ok"} == 0
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "{{ $labels.pod }} has too little room on its disk"
            description: Writes that take space are refused where it leads. Deletes make room; so does a larger volume.
        - alert: RaftkvSlowDisk
          expr: >-
            histogram_quantile(0.99, sum by (namespace, pod, le) (rate(raftkv_fsync_seconds_bucket[5m]))) > 0.1
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "{{ $labels.pod }} waits more than 100 ms for one sync in a hundred"
            description: Beyond 300 ms, which is the shortest election timeout, a leader loses its office.
        - alert: RaftkvUnsteadyLeader
          expr: max by (namespace) (increase(raftkv_leader_changes_total[15m])) > 5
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
        - alert: RaftkvCertificate
          expr: raftkv_certificate_expires_timestamp_seconds - time() < 14 * 24 * 3600
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "The certificate of {{ $labels.pod }} expires in less than 14 days"
            description: Afterwards, other nodes and clients refuse its new connections.
        - alert: RaftkvEvenVoters
          expr: max by (namespace) (raftkv_members{counts_as="voter"}) % 2 == 0
          for: 1h
          labels:
            severity: info
          annotations:
            summary: The number of voters is even; it bears no more losses than with one voter fewer
