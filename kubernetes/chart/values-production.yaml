# helm install raft kubernetes/chart --values kubernetes/chart/values-production.yaml --wait
# values.yaml explains each value. docs/guides/kubernetes.md says how a running release takes these.

# Clients need the password in the Secret `raft-auth`, also after the upgrade of a cluster that had none.
auth:
  enabled: true

# Nodes authenticate each other with the Secret `raft-cluster`.
clusterSecret:
  enabled: true

# No machine has a majority of the nodes.
minMachines: 3

# A node may fill its limit, so it requests all of it. With more memory, raise storage.size to four times as much.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 1Gi

# Continuous backup to a claim. With archive.s3, it also survives the loss of the Kubernetes cluster.
archive:
  enabled: true
