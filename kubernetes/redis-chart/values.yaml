# This chart takes the values of Bitnami's charts for Redis and Valkey: see docs/guides/swap-the-chart.md.
# rules.yaml says which of them it obeys, and which it refuses.

# The target `redis` of docker/Dockerfile.
image:
  registry: localhost:5001
  repository: raftkv-redis
  tag: "" # empty: the chart's version

# While Redis's volume exists, a new cluster needs one of these two.
takeover:
  claim: "" # start with the data of this claim, such as redis-data-shop-redis-master-0
  skip: false # true: start without them

# Values of raftkv's own chart, such as {archive: {enabled: true}}. They override what follows from the other values.
raftkv: {}

# The rest are Bitnami's defaults, as far as they matter here or applications' charts read them.
architecture: replication # always three nodes; `standalone` only lacks the Service NAME-replicas
auth:
  enabled: true
  password: "" # empty: what the Secret NAME has, or a random one
  existingSecret: ""
  existingSecretPasswordKey: ""
commonConfiguration: appendonly yes
networkPolicy:
  enabled: true
  allowExternal: true # false: only pods with the label NAME-client=true
master:
  disableCommands: [FLUSHDB, FLUSHALL]
  persistence:
    enabled: true
    size: 8Gi
  service:
    ports:
      redis: 6379
# Valkey's name for `master`. It has the same values, and overrides them.
primary:
  service:
    ports:
      valkey: 6379
replica: {}
sentinel:
  enabled: false
tls:
  enabled: false
metrics:
  enabled: false
