# The defaults are for a trial: see values-production.yaml. values.schema.json refuses what is not here.

# The name of the StatefulSet, with which all other names begin. It is `raft` unless you set one of these, so a second
# cluster in a namespace needs one. It cannot change later: a pod's name is a member's identity.
fullnameOverride: ""
nameOverride: "" # gives RELEASE-NAME

clusterDomain: cluster.local

# The common ones go on all objects and pods, but not on the nodes' volumes. The label `app` is the chart's.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

# All pods meet the Pod Security Standard `restricted`, as user and group 65532. A field here replaces the chart's.
# `enabled: false` leaves the whole context to the platform, as OpenShift needs for the pod's.
podSecurityContext: {}
containerSecurityContext: {}
securityContext: {} # the same as containerSecurityContext, under the name that Valkey's chart has

# Three nodes survive the loss of one, five of two. With `null` there are three at first, an upgrade keeps what
# `kubectl scale` has set, and a reinstall starts a pod for each volume that is left. `helm template` and Argo CD
# cannot see the cluster: there, write the number here.
replicas: null

image:
  server: localhost:5001/servidor:latest
  client: localhost:5001/cliente:latest
  tag: "" # replaces the tag of both images
  pullPolicy: IfNotPresent # a pod restarts without the registry. Give each new image a new tag.
  pullSecrets: [] # such as [{name: registry}]

# A node takes no more data than fit into its limit of memory. A CPU limit would throttle it, and the others
# would believe that it is gone.
resources:
  requests:
    cpu: 50m
    memory: 576Mi
  limits:
    memory: 1Gi

# Kubernetes cannot change these in a StatefulSet. docs/guides/kubernetes.md says how a volume grows.
storage:
  # Three times the data, and 0.4 GiB. Empty: what the running StatefulSet has, or 4Gi for a new one. `helm template`
  # and Argo CD cannot see the cluster: there, write the size here. Up to 0.4.0, the default was 1Gi.
  size: ""
  className: "" # empty: the cluster's default
  ephemeral: false # true: no volumes, and a pod's data lives as long as the pod

# Further queues that lose no popped job in a failover, such as ["delivered:jobs:*"]. Those of Sidekiq,
# Celery, RQ, Huey and Resque need no entry. See docs/guides/queues.md.
protectQueues: []

# Reads without a round trip: "on" at the leader, "all" at every voter, or by node, as in "all,raft-2=on". They rely on
# the rates of the clocks. See docs/guides/latency.md.
leaseReads: ""
# The node with the highest priority leads. It is 0 to 255, and 1 for a node that is not named.
leaderPriority: {} # such as {raft-0: 2, raft-2: 0}

# More variables for the nodes, such as [{name: RAFTKV_AUDIT, value: stderr}]. `srvraft --help` lists them.
env: []

# More volumes for the nodes' pods, and their mounts in the server's container.
extraVolumes: [] # such as [{name: audit, emptyDir: {}}]
extraVolumeMounts: [] # such as [{name: audit, mountPath: /audit}]

# The Service `raft-clients`. Another type than ClusterIP exposes all its ports: Redis's, 26379, 6000 and 6100. Then
# set `tls`, and admit the clients in access.from.
service:
  type: ClusterIP # or NodePort, LoadBalancer
  port: 6379 # for Redis clients
  annotations: {}
  labels: {}
  clusterIP: ""
  # From Kubernetes 1.31 on, a client reaches a node of its own zone while one is ready. Empty: any node.
  # See docs/guides/latency.md.
  trafficDistribution: PreferClose
  # For NodePort and LoadBalancer:
  nodePort: 0 # of `port`; 0: Kubernetes chooses
  externalTrafficPolicy: "" # Local keeps the clients' addresses, for access.from
  # For LoadBalancer:
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []

# The nodes' account. The chart lets it read the StatefulSet's scale, even if the account is yours.
serviceAccount:
  create: true
  name: "" # empty: the cluster's name, or `default` without `create`
  annotations: {}

# The password of the user `default`. The nodes require it, and the chart's other pods log in with it. The cluster
# follows a change of the Secret.
auth:
  # A random password in the Secret `raft-auth`, which the chart makes once, and keeps. `helm template` and Argo CD
  # cannot see the one from before, so they render none: there, make the Secret yourself.
  # `null` is true, except that the upgrade of a cluster without a password fails until you choose.
  enabled: null
  password: ""
  existingSecret: ""
  existingSecretPasswordKey: redis-password
  sentinel: false # true: the sentinel port requires the password, too

# Without a password, the nodes serve no other pod than the demo client. false: they serve everybody who reaches them.
# With `null`, they do not start on the data of a release up to 0.8.0 that had no password.
protectedMode: null

# The Secret `raft-tls` has ca.crt, tls.crt and tls.key. Make it, or let cert-manager do so.
tls:
  enabled: false
  certManager: false
  optional: false # true: also accept plain connections. A running cluster needs this for its first roll-out with TLS.

# Nodes authenticate each other with the Secret `raft-cluster`. With `generate`, the chart makes it once, and
# keeps it. `helm template` and Argo CD render none: there, make it yourself, with the key `secret`.
clusterSecret:
  enabled: false
  generate: true
  optional: false # true: also accept nodes without it. A running cluster needs this for its first roll-out with a secret.

# Only nodes, and pods with the label raftkv-access=true, reach the nodes.
networkPolicy: true
access:
  namespaces: [] # other namespaces whose pods may have that label, such as [shop]
  from: [] # more peers of the NetworkPolicy, such as [{podSelector: {matchLabels: {app: web}}}]

# Where the pods run. `affinity` and `priorityClassName` are for the nodes only.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# With 1, the nodes prefer different machines, and share one if they must. With more, they spread evenly over at least
# that many machines, and a node waits instead of sharing one.
minMachines: 1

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

# Continuous backup, to the claim `raft-archive` or to S3. The claim outlives the release.
archive:
  enabled: false
  keepFor: 168h
  size: 20Gi # of the claim. When it is full, the oldest moments go.
  maxSize: "" # such as 100Gi: a limit in S3, or one below the claim's size
  className: ""
  directory: main # in the claim. An archive belongs to one cluster, so a new cluster needs another directory.
  s3:
    url: "" # s3://BUCKET/PREFIX, instead of the claim
    existingSecret: "" # with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and perhaps AWS_SESSION_TOKEN
    serviceAccountName: "" # instead of that Secret: an account of yours that has a role
    proxy: "" # such as http://proxy.example:3128
    region: ""
    endpoint: "" # for a store other than Amazon's, such as https://s3.example
    existingCaSecret: "" # with ca.crt, if a private CA has signed the store's certificate

# Nightly backups on the claim `raft-backups`.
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
  claim: "" # empty: raft-backups
  file: "" # such as raftkv-20270131T030000Z.backup
