# When each alert of kubernetes/components/prometheus fires, and that none does while all is well.
# tests/interop/kubernetes/manifests.py gives this to `promtool test rules`, with the rules beside it as rules.yaml.
rule_files: [rules.yaml]
evaluation_interval: 15s
tests:
  - name: all is well
    interval: 15s
    input_series:
      - {series: 'raftkv_build_info{namespace="n",pod="raft-0"}', values: 1x300}
      - {series: 'raftkv_build_info{namespace="n",pod="raft-1"}', values: 1x300}
      - {series: 'raftkv_build_info{namespace="n",pod="raft-2"}', values: 1x300}
      - {series: 'raftkv_has_leader{namespace="n",pod="raft-0"}', values: 1x300}
      - {series: 'raftkv_ready{namespace="n",pod="raft-0"}', values: 1x300}
      - {series: 'raftkv_ready{namespace="n",pod="raft-1"}', values: 1x300}
      - {series: 'raftkv_ready{namespace="n",pod="raft-2"}', values: 1x300}
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="voter"}', values: 3x300}
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="learner"}', values: 0x300}
      - {series: 'raftkv_damaged{namespace="n",pod="raft-0"}', values: 0x300}
      - {series: 'raftkv_store_bytes{namespace="n",pod="raft-0"}', values: 700x300}
      - {series: 'raftkv_store_bytes_max{namespace="n",pod="raft-0"}', values: 1000x300}
      - {series: 'raftkv_store_bytes{namespace="without a cap",pod="raft-0"}', values: 700+1x300}
      - {series: 'raftkv_store_bytes_max{namespace="without a cap",pod="raft-0"}', values: 0x300}
      - {series: 'raftkv_growth_refused{namespace="n",pod="raft-0",reason="store"}', values: 0x300}
      - {series: 'raftkv_disk_space{namespace="n",pod="raft-0",space="ok"}', values: 1x300}
      - {series: 'raftkv_disk_space{namespace="n",pod="raft-0",space="low"}', values: 0x300}
      - {series: 'raftkv_leader_changes_total{namespace="n",pod="raft-0"}', values: 1x300}
      - {series: 'raftkv_peer_lag_entries{namespace="n",pod="raft-0",peer="raft-1"}', values: 12x300}
      - {series: 'raftkv_fsync_seconds_bucket{namespace="n",pod="raft-0",le="0.01"}', values: 0+100x300}
      - {series: 'raftkv_fsync_seconds_bucket{namespace="n",pod="raft-0",le="+Inf"}', values: 0+100x300}
      - {series: 'kube_cronjob_created{namespace="n",cronjob="raft-backup"}', values: -200000x300}
      - series: kube_cronjob_status_last_successful_time{namespace="n",cronjob="raft-backup"}
        values: -80000x300
    alert_rule_test:
      - {eval_time: 70m, alertname: RaftkvNoLeader}
      - {eval_time: 70m, alertname: RaftkvGone}
      - {eval_time: 70m, alertname: RaftkvNodeMissing}
      - {eval_time: 70m, alertname: RaftkvNoSpare}
      - {eval_time: 70m, alertname: RaftkvNotReady}
      - {eval_time: 70m, alertname: RaftkvDamaged}
      - {eval_time: 70m, alertname: RaftkvDiskFull}
      - {eval_time: 70m, alertname: RaftkvStoreFilling}
      - {eval_time: 70m, alertname: RaftkvStoreFullSoon}
      - {eval_time: 70m, alertname: RaftkvStoreFull}
      - {eval_time: 70m, alertname: RaftkvSlowDisk}
      - {eval_time: 70m, alertname: RaftkvUnsteadyLeader}
      - {eval_time: 70m, alertname: RaftkvLagging}
      - {eval_time: 70m, alertname: RaftkvEvenVoters}
      - {eval_time: 70m, alertname: RaftkvBackupOld}
  - name: nobody knows a leader, and one node that does would be enough to be quiet
    interval: 15s
    input_series:
      - {series: 'raftkv_has_leader{namespace="n",pod="raft-0"}', values: 0x20}
      - {series: 'raftkv_has_leader{namespace="n",pod="raft-1"}', values: 0x20}
    alert_rule_test:
      - eval_time: 1m
        alertname: RaftkvNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n}
            exp_annotations:
              summary: >-
                No node knows a leader; nothing is written or read
              description: >-
                A majority of the members has to be connected. `cltraft status` says what each node
                waits for.
  - name: no node answers
    interval: 15s
    input_series:
      - {series: 'other', values: 1x20}
    alert_rule_test:
      - eval_time: 3m
        alertname: RaftkvGone
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: >-
                No node of raftkv answers Prometheus
  - name: one of two clusters falls silent
    interval: 1m
    input_series:
      - {series: 'raftkv_build_info{job="silent"}', values: 1x5 stale}
      - {series: 'raftkv_build_info{job="well"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 5m, alertname: RaftkvGone}
      - eval_time: 10m
        alertname: RaftkvGone
        exp_alerts:
          - exp_labels: {severity: critical, job: silent}
            exp_annotations:
              summary: No node of raftkv answers Prometheus
  - name: an archiver never connects, while those of other clusters do
    interval: 1m
    input_series:
      - {series: 'kube_deployment_spec_replicas{namespace="n",deployment="raft-archive"}', values: 1x20}
      - {series: 'raftkv_archive_complete_timestamp_seconds{namespace="n",pod="jobs-0"}', values: 0+60x20}
      - {series: 'kube_deployment_spec_replicas{namespace="well",deployment="raft-archive"}', values: 1x20}
      - {series: 'raftkv_archive_complete_timestamp_seconds{namespace="well",pod="raft-1"}', values: 0+60x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: RaftkvArchiveMissing}
      - eval_time: 20m
        alertname: RaftkvArchiveMissing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n}
            exp_annotations:
              summary: The continuous backup has never stored anything, or not for a day
              description: "`kubectl logs deployment/raft-archive` says why."
  - name: the archive gets a gap, and then the leader restarts
    interval: 1m
    input_series:
      - {series: 'raftkv_archive_gaps_total{job="j",instance="a:6100"}', values: 0x10 1x5 0x70}
    alert_rule_test:
      - {eval_time: 10m, alertname: RaftkvArchiveGap}
      - eval_time: 30m
        alertname: RaftkvArchiveGap
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: The continuous backup has a new gap, in which no moment can be restored
              description: Entries were gone before they were archived. `cltraft check` prints what the archive covers.
      - {eval_time: 80m, alertname: RaftkvArchiveGap}
  - name: a member is gone
    interval: 15s
    input_series:
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="voter"}', values: 3x40}
      - {series: 'raftkv_build_info{namespace="n",pod="raft-0"}', values: 1x40}
      - {series: 'raftkv_build_info{namespace="n",pod="raft-1"}', values: 1x40}
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftkvNodeMissing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n}
            exp_annotations:
              summary: >-
                A member does not answer Prometheus
              description: >-
                Its machine or its pod is down. If it is not to come back, remove it with
                `cltraft member remove`, so that it does not count towards the majority.
  - name: two of three are ready
    interval: 15s
    input_series:
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="voter"}', values: 3x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-0"}', values: 1x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-1"}', values: 1x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-2"}', values: 0x40}
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftkvNoSpare
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n}
            exp_annotations:
              summary: >-
                The loss of one more node stops the cluster
              description: >-
                2 nodes are ready, which is no more than a majority needs.
  - name: a node that rebuilds its indexes is a spare, and only a build that stands still is reported
    interval: 15s
    input_series:
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="voter"}', values: 3x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-0"}', values: 1x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-1"}', values: 1x40}
      - {series: 'raftkv_ready{namespace="n",pod="raft-2"}', values: 0x40}
      - {series: 'raftkv_problems{namespace="n",pod="raft-2",problem="index_rebuild"}', values: 1x40}
      - {series: 'raftkv_search_index_built_ratio{namespace="n",pod="raft-0",index="kb"}', values: 1x40}
      - {series: 'raftkv_search_index_built_ratio{namespace="n",pod="raft-1",index="kb"}', values: 0x40}
      - {series: 'raftkv_search_index_built_ratio{namespace="n",pod="raft-2",index="kb"}', values: 0+0.02x40}
    alert_rule_test:
      - {eval_time: 8m, alertname: RaftkvNoSpare}
      - eval_time: 8m
        alertname: RaftkvIndexNotBuilt
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, pod: raft-1, index: kb}
            exp_annotations:
              summary: raft-1 does not advance in building the search index kb
              description: Its searches fail or wait there. `cltraft why` says whether the node lacks memory.
  - name: one index leaves out keys, until they are mended
    interval: 15s
    input_series:
      - {series: 'raftkv_search_index_left_out_keys{namespace="n",pod="raft-0",index="kb"}', values: 37x30 0x10}
      - {series: 'raftkv_search_index_left_out_keys{namespace="n",pod="raft-1",index="kb"}', values: 37x30 0x10}
      - {series: 'raftkv_search_index_left_out_keys{namespace="n",pod="raft-0",index="carts"}', values: 0x40}
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftkvIndexLeavesOutKeys
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, index: kb}
            exp_annotations:
              summary: The search index kb leaves out 37 keys
              description: No search finds them. FT.INFO names the last one, and the value that does not fit its field.
      - {eval_time: 9m, alertname: RaftkvIndexLeavesOutKeys}
  - name: one is not ready
    interval: 15s
    input_series:
      - {series: 'raftkv_ready{namespace="n",pod="raft-2"}', values: 0x40}
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftkvNotReady
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, pod: raft-2}
            exp_annotations:
              summary: >-
                raft-2 is not ready
              description: >-
                GET /readyz on its port says why, in words.
  - name: a disk is damaged
    interval: 15s
    input_series:
      - {series: 'raftkv_damaged{namespace="n",pod="raft-2"}', values: 1x40}
    alert_rule_test:
      - eval_time: 2m
        alertname: RaftkvDamaged
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, pod: raft-2}
            exp_annotations:
              summary: >-
                raft-2 has found its disk damaged
              description: >-
                It does not vote until it has got the data back from the leader. Look after the
                disk. While a majority is in this state, nobody can be elected.
  - name: a disk is nearly full
    interval: 15s
    input_series:
      - {series: 'raftkv_disk_space{namespace="n",pod="raft-2",space="ok"}', values: 0x40}
    alert_rule_test:
      - eval_time: 2m
        alertname: RaftkvDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, namespace: n, pod: raft-2, space: ok}
            exp_annotations:
              summary: >-
                raft-2 has too little disk space
              description: >-
                While it leads, it refuses writes that need space. Delete keys, or give it a larger disk.
  - name: one sync in twenty is slow
    interval: 15s
    input_series:
      - {series: 'raftkv_fsync_seconds_bucket{namespace="n",pod="raft-0",le="0.1"}', values: 0+95x80}
      - {series: 'raftkv_fsync_seconds_bucket{namespace="n",pod="raft-0",le="0.5"}', values: 0+100x80}
      - {series: 'raftkv_fsync_seconds_bucket{namespace="n",pod="raft-0",le="+Inf"}', values: 0+100x80}
    alert_rule_test:
      - eval_time: 15m
        alertname: RaftkvSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, pod: raft-0}
            exp_annotations:
              summary: >-
                raft-0 waits more than 100 ms for one sync in a hundred
              description: >-
                Writes wait for the disks of a majority. A leader whose sync takes 3 s transfers leadership.
  - name: the leader changes every minute
    interval: 15s
    input_series:
      - {series: 'raftkv_leader_changes_total{namespace="n",pod="raft-0"}', values: 0+1x80}
    alert_rule_test:
      - eval_time: 18m
        alertname: RaftkvUnsteadyLeader
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n}
            exp_annotations:
              summary: >-
                The leader has changed more than five times in 15 minutes
              description: >-
                Usually a slow disk, a CPU limit that throttles, or a network that loses packets.
  - name: a follower is far behind
    interval: 15s
    input_series:
      - {series: 'raftkv_peer_lag_entries{namespace="n",pod="raft-0",peer="raft-1"}', values: 20000x80}
    alert_rule_test:
      - eval_time: 11m
        alertname: RaftkvLagging
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, pod: raft-0, peer: raft-1}
            exp_annotations:
              summary: >-
                raft-1 is 20000 entries behind its leader
  - name: there are four voters
    interval: 15s
    input_series:
      - {series: 'raftkv_members{namespace="n",pod="raft-0",counts_as="voter"}', values: 4x300}
    alert_rule_test:
      - eval_time: 61m
        alertname: RaftkvEvenVoters
        exp_alerts:
          - exp_labels: {severity: info, namespace: n}
            exp_annotations:
              summary: >-
                The number of voters is even; it bears no more losses than with one voter fewer
  - name: nobody renews the certificate
    interval: 15s
    input_series:
      - {series: 'raftkv_certificate_expires_timestamp_seconds{namespace="n",pod="raft-0"}', values: 1000000x80}
    alert_rule_test:
      - eval_time: 11m
        alertname: RaftkvCertificate
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n, pod: raft-0}
            exp_annotations:
              summary: >-
                The certificate of raft-0 expires in less than 14 days
              description: >-
                Afterwards, other nodes and clients refuse its new connections.
  - name: yesterday's backup failed, and in another namespace every one
    interval: 15s
    input_series:
      - {series: 'kube_cronjob_created{namespace="n",cronjob="raft-backup"}', values: -200000x80}
      - series: kube_cronjob_status_last_successful_time{namespace="n",cronjob="raft-backup"}
        values: -100000x80
      - {series: 'kube_cronjob_created{namespace="o",cronjob="raft-backup"}', values: -100000x80}
    alert_rule_test:
      - eval_time: 6m
        alertname: RaftkvBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, namespace: n}
            exp_annotations: &old
              summary: >-
                The last good backup is older than 26 hours
              description: >-
                `kubectl logs -l app=raft-backup` says why.
          - exp_labels: {severity: warning, namespace: o}
            exp_annotations: *old
  - name: resident memory comes near the limit
    interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="j",instance="a:6100"}', values: 850x10 970x10}
      - {series: 'raftkv_memory_limit_bytes{job="j",instance="a:6100"}', values: 1000x21}
    alert_rule_test:
      - {eval_time: 10m, alertname: RaftkvMemoryNearLimit}
      - eval_time: 20m
        alertname: RaftkvMemoryNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: j, instance: "a:6100"}
            exp_annotations:
              summary: A node uses 97% of its memory limit
              description: Compare raftkv_store_bytes and raftkv_store_reclaimable_bytes, and look for slow readers.
  - name: the archiver stops after ten minutes, and then the leader restarts
    interval: 1m
    input_series:
      - {series: 'raftkv_archive_complete_timestamp_seconds{job="j",instance="a:6100"}', values: 0+60x10 600x3 stale}
    alert_rule_test:
      - {eval_time: 15m, alertname: RaftkvArchiveBehind}
      - eval_time: 20m
        alertname: RaftkvArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: The continuous backup lacks the writes of the last 10m 0s
              description: The log of `cltraft archive` says why.
  - name: a stopped archive is ended on purpose
    interval: 1m
    input_series:
      - {series: 'raftkv_archive_complete_timestamp_seconds{job="j",instance="a:6100"}', values: 0+60x10 600x10 stale}
      - {series: 'raftkv_problems{job="j",instance="a:6100",problem="archive_stopped"}', values: 0x10 1x10 0x10}
      - {series: 'raftkv_feature_level{job="j",instance="a:6100"}', values: 10x30}
    alert_rule_test:
      - eval_time: 20m
        alertname: RaftkvArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: The continuous backup lacks the writes of the last 10m 0s
              description: The log of `cltraft archive` says why.
      - {eval_time: 25m, alertname: RaftkvArchiveBehind}
  - name: saves keep failing
    interval: 1m
    input_series:
      - {series: 'raftkv_problems{job="j",instance="a:6100",problem="save_failed"}', values: 0x5 1x10}
    alert_rule_test:
      - {eval_time: 8m, alertname: RaftkvSaveFailed}
      - eval_time: 12m
        alertname: RaftkvSaveFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: j, instance: "a:6100", problem: save_failed}
            exp_annotations:
              summary: a:6100 cannot save Redis's files
              description: Its log has every write, but copies of those files grow old. `cltraft why` names the cause.
  - name: two clusters go on after a recovery
    interval: 1m
    input_series:
      - {series: 'raftkv_problems{job="j",instance="a:6100",problem="two_clusters"}', values: 0x5 1x5}
    alert_rule_test:
      - {eval_time: 5m, alertname: RaftkvTwoClusters}
      - eval_time: 7m
        alertname: RaftkvTwoClusters
        exp_alerts:
          - exp_labels: {severity: critical, job: j, instance: "a:6100", problem: two_clusters}
            exp_annotations:
              summary: a:6100 knows of a second cluster after a recovery
              description: Each may have writes that the other lacks. `cltraft why` names both. Choose one.
  - name: jobs are parked
    interval: 1m
    input_series:
      - {series: 'raftkv_parked_elements{job="j",instance="a:6100"}', values: 0x5 3x5}
    alert_rule_test:
      - {eval_time: 5m, alertname: RaftkvJobsParked}
      - eval_time: 10m
        alertname: RaftkvJobsParked
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: 3 jobs are parked, and do not run
              description: "`cltraft why` names a queue, and `cltraft queues unpark` puts them back."
  - name: an archiver stops, and then its leader restarts
    interval: 1m
    input_series:
      - {series: 'raftkv_archive_complete_timestamp_seconds{job="j",instance="a:6100"}', values: 0+60x10 600 stale}
    alert_rule_test:
      - {eval_time: 12m, alertname: RaftkvArchiveBehind}
      - eval_time: 20m
        alertname: RaftkvArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: The continuous backup lacks the writes of the last 10m 0s
              description: The log of `cltraft archive` says why.
  - name: a store fills, and then refuses writes now and then
    interval: 1m
    input_series:
      - {series: 'raftkv_store_bytes{job="j",instance="a:6100"}', values: 400+5x120}
      - {series: 'raftkv_store_bytes_max{job="j",instance="a:6100"}', values: 1000x120}
      - {series: 'raftkv_growth_refused{job="j",instance="a:6100",reason="store"}', values: 0x117 1 0 0}
    alert_rule_test:
      - {eval_time: 30m, alertname: RaftkvStoreFullSoon}
      - eval_time: 40m
        alertname: RaftkvStoreFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: At its present growth, the store is full within four hours
              description: Look for a queue that grows. Delete keys, or give every node more memory.
      - {eval_time: 80m, alertname: RaftkvStoreFilling}
      - eval_time: 90m
        alertname: RaftkvStoreFilling
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations:
              summary: The store is 85% full
              description: Look for a queue that grows. Delete keys, or give every node more memory.
      - eval_time: 119m
        alertname: RaftkvStoreFull
        exp_alerts:
          - exp_labels: {severity: critical, job: j}
            exp_annotations:
              summary: The store is full, and refuses writes that make it larger
              description: Reads, pops and deletes go on. Delete keys, or give every node more memory.
  - name: without Kubernetes, jobs tell clusters apart, and instances name nodes
    interval: 15s
    input_series:
      - {series: 'raftkv_members{job="good",instance="a:6100",counts_as="voter"}', values: 2x40}
      - {series: 'raftkv_members{job="good",instance="b:6100",counts_as="voter"}', values: 2x40}
      - {series: 'raftkv_build_info{job="good",instance="a:6100"}', values: 1x40}
      - {series: 'raftkv_build_info{job="good",instance="b:6100"}', values: 1x40}
      - {series: 'raftkv_has_leader{job="good",instance="a:6100"}', values: 1x40}
      - {series: 'raftkv_has_leader{job="bad",instance="c:6100"}', values: 0x40}
      - {series: 'raftkv_ready{job="bad",instance="c:6100"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 6m, alertname: RaftkvNodeMissing}
      - eval_time: 6m
        alertname: RaftkvNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: No node knows a leader; nothing is written or read
              description: >-
                A majority of the members has to be connected. `cltraft status` says what each node waits for.
      - eval_time: 6m
        alertname: RaftkvNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: bad, instance: "c:6100"}
            exp_annotations:
              summary: c:6100 is not ready
              description: GET /readyz on its port says why, in words.
