# This chart takes the values of Bitnami's charts for Redis and Valkey: see docs/guides/swap-the-chart.md.
# rules.yaml says which of them it obeys, and which it refuses.

# The target `redis` of docker/Dockerfile.
image:
  registry: localhost:5001
  repository: raftkv-redis
  tag: "" # empty: the chart's version
  pullPolicy: IfNotPresent

# While Redis's volume exists, a new cluster needs one of these two. Argo CD and `helm template` always need one.
takeover:
  claim: "" # start with the data of this claim, such as redis-data-shop-redis-master-0
  skip: false # true: start without them, but with the data of the nodes' own claims if there are any
  check: false # true: also render templates/check.yaml, a pod that tries the swap while Redis runs

# Values of raftkv's own chart, such as {archive: {enabled: true}}. They override what follows from the other values.
raftkv: {}

# The rest are Bitnami's defaults, as far as they matter here or applications' charts read them.
architecture: replication # `standalone` has as many nodes, and only lacks the Service NAME-replicas
auth:
  enabled: true # false also needs raftkv: {protectedMode: false}
  password: "" # empty: what the Secret NAME has, or a random one
  existingSecret: ""
  existingSecretPasswordKey: ""
  sentinel: true
  usePasswordFiles: true
  acl: {enabled: false}
clusterDomain: cluster.local
commonConfiguration: appendonly yes
networkPolicy:
  enabled: true
  allowExternal: true # false: only pods with the label NAME-client=true
  metrics: {allowExternal: true}
master:
  count: 1
  containerPorts: {redis: 6379}
  disableCommands: [FLUSHDB, FLUSHALL]
  persistence:
    enabled: true # false: one node, which comes back empty when its pod is replaced
    size: 8Gi
  service:
    type: ClusterIP
    portNames: {redis: tcp-redis}
    ports: {redis: 6379}
    nodePorts: {redis: ""}
# Valkey's name for `master`. It has the same values, and overrides them.
primary:
  containerPorts: {valkey: 6379}
  service:
    ports: {valkey: 6379}
    nodePorts: {valkey: ""}
replica:
  replicaCount: 3
  containerPorts: {redis: 6379, valkey: 6379}
  persistence: {enabled: true, size: 8Gi}
  service:
    type: ClusterIP
    ports: {redis: 6379, valkey: 6379}
sentinel:
  enabled: false
  masterSet: mymaster
  primarySet: myprimary
  containerPorts: {sentinel: 26379}
  service:
    ports: {redis: 6379, valkey: 6379, sentinel: 26379}
tls:
  enabled: false
  authClients: true
volumePermissions:
  enabled: false # true: a container runs as root, and gives each new volume to the nodes' user
# One redis_exporter, which sees all nodes as one Redis.
metrics:
  enabled: false
  image:
    registry: docker.io
    repository: oliver006/redis_exporter
    tag: "" # empty: 1.76.0, as that repository or Bitnami's spells it
  containerPorts: {http: 9121}
  podAnnotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "9121"
  service:
    enabled: true
    ports: {http: 9121}
  serviceMonitor: {enabled: false, interval: 30s}
  podMonitor: {enabled: false, interval: 30s}
  prometheusRule: {enabled: false}
