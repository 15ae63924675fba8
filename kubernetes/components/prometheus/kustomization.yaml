# Optional, for clusters with the Prometheus Operator. Scrapes /metrics of every node, and adds alerts.
# docs/guides/kustomize.md shows an overlay for it. Without the operator, see docs/guides/monitoring.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

namespace: default

resources:
  - scrape.yaml
  - ../../chart/alerts
