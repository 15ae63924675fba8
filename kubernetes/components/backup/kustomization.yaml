# Optional: a backup every night. It needs the component password.
# First make the place for the backups, which `kubectl delete -k` then leaves alone:
#   kubectl apply -f kubernetes/components/backup/claim.yaml
#
# To copy each good one elsewhere, such as to S3, run your own container after it. In your overlay:
#   patches:
#     - target: {kind: CronJob, name: raft-backup}
#       patch: |-
#         - op: move
#           from: /spec/jobTemplate/spec/template/spec/containers
#           path: /spec/jobTemplate/spec/template/spec/initContainers
#         - op: add
#           path: /spec/jobTemplate/spec/template/spec/containers
#           value:
#             - name: upload
#               image: rclone/rclone
#               args: [copy, /backups, "s3:bucket/raftkv"]
#               volumeMounts: [{name: backups, mountPath: /backups, readOnly: true}]
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - backup.yaml
