# One release for each namespace, because the names of the objects are fixed: raft-0 is a member's identity.
# values.schema.json refuses what is not here.

# Three nodes survive the loss of one, five of two. With `null` there are three at first, an upgrade keeps what
# `kubectl scale` has set, and a reinstall starts a pod for each volume that is left. `helm template` and Argo CD
# cannot see the cluster: there, write the number here.
replicas: null

image:
  server: localhost:5001/servidor:latest
  client: localhost:5001/cliente:latest
  pullPolicy: Always
  pullSecrets: [] # such as [{name: registry}]

# A node takes no more data than fit into its limit of memory. A CPU limit would throttle it, and the others
# would believe that it is gone.
resources:
  requests:
    cpu: 50m
    memory: 576Mi
  limits:
    memory: 1Gi

# Kubernetes cannot change these in a StatefulSet. docs/kubernetes.md says how a volume grows.
storage:
  size: 1Gi
  className: "" # empty: the cluster's default
  ephemeral: false # true: no volumes, and a pod's data lives as long as the pod

# Queues that lose no popped job in a failover, such as [sidekiq] or [celery, "celery:emails"]. See docs/queues.md.
protectQueues: []

# More variables for the nodes, such as [{name: RAFTKV_AUDIT, value: stderr}]. `srvraft --help` lists them.
env: []

# A Secret with the password of the user `default`. The nodes require it, and the chart's other pods log in with it.
auth:
  existingSecret: ""
  existingSecretPasswordKey: redis-password

# The Secret `raft-tls` has ca.crt, tls.crt and tls.key. Make it, or let cert-manager do so.
tls:
  enabled: false
  certManager: false
  optional: false # true: also accept plain connections. A running cluster needs this for its first roll-out with TLS.

# Nodes prove to each other that they know the Secret `raft-cluster`. With `generate`, the chart makes it once, and
# keeps it. `helm template` and Argo CD cannot see the one from before: there, make it yourself.
clusterSecret:
  enabled: false
  generate: true

# Only nodes, and pods with the label raftkv-access=true, reach the nodes.
networkPolicy: true

# Where the pods run. `affinity` and `priorityClassName` are for the nodes only.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# Two pods that label the leader's pod, for the Service `raft-leader`. They are also the place for commands:
# kubectl exec deployment/raft-leader -- cltraft status
leader: true

# The demo client. It writes keys of its own for ever, and verifies them.
client: false

# Needs the Prometheus Operator, and Grafana's sidecar for the dashboard.
prometheus:
  podMonitor: false
  login: false # true: scrape as the user in the Secret `raft-monitor`. A cluster that requires a login needs this.
  alerts: false
  dashboard: false
  namespace: monitoring # where Prometheus runs: the NetworkPolicy lets it in
  labels: {} # by which Prometheus chooses, such as {release: kube-prometheus-stack}

# Backups on the claim `raft-backups`.
backup:
  enabled: false
  schedule: "0 3 * * *"
  keep: 7
  size: 10Gi
  className: ""
  # A container that runs after each good backup, for example to copy it to S3. It mounts the volume `backups`.
  upload: {}

# A new cluster begins with this file of the claim. In one that has data, it does nothing. A ReadWriteOnce claim is
# read by a job before the nodes start. `helm template`, Argo CD and ephemeral storage cannot use that job: there, all
# nodes mount the claim, so it has to be ReadOnlyMany or ReadWriteMany (or see kubernetes/restore/new-cluster.yaml).
startFrom:
  claim: raft-backups
  file: "" # such as raftkv-20270131T030000Z.backup
