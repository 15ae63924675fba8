# What becomes of each value that is neither empty nor the default. The first rule whose `paths` match the value's path,
# or the beginning of it, applies.
# `master` also stands for `primary`. A rule with `when` applies only if that matches the value's JSON,
# and otherwise `false` counts as empty. A value is obeyed unless its rule has `refuse`, or `effect: false`.
# A value without a rule has no effect.

- paths: [sentinel.enabled]
  refuse: the Service NAME-master or NAME-primary fails over by itself, so set it to false
- paths: [tls.enabled]
  refuse: use raftkv.tls, which needs a certificate for the nodes' names, too
- paths: [auth.acl.enabled, auth.aclUsers, auth.aclConfig]
  refuse: declare users with `user` lines in commonConfiguration
- paths: [auth.usePasswordFileFromSecret]
  when: "false"
  refuse: the nodes read their password from a Secret
- paths: [networkPolicy.allowExternalEgress]
  when: "false"
  refuse: the nodes always reach only each other, port 53, and the ports of the Kubernetes API at any address
- paths: [master.persistence.existingClaim]
  refuse: each node needs a volume of its own; name that claim in takeover.claim
- paths: [(master|replica).persistentVolumeClaimRetentionPolicy]
  when: Delete
  refuse: only a person deletes a node's volume
- paths: [replica.service.type]
  when: NodePort|LoadBalancer
  refuse: NAME-replicas also takes writes here, so it is not exposed
- paths: [replica.(configuration|extraFlags)]
  when: (?i)rename-command|\buser\b|aclfile|requirepass
  refuse: all nodes have the settings of `master`
- paths: [replica.disableCommands]
  when: '"([^F,]|F[^L])[^"]*"'
  refuse: all nodes have the settings of `master`
- paths: [master.extraEnvVars]
  when: '"name":"(REDIS|VALKEY)_'
  refuse: only Bitnami's scripts read variables that begin with REDIS_ or VALKEY_
- paths: [existingConfigmap, master.extraEnvVars(CM|Secret)]
  refuse: the chart cannot see these settings; put them into commonConfiguration
- paths: [master.(command|args|preExecCmds|lifecycleHooks|initContainers|sidecars|extraPodSpec), diagnosticMode.enabled]
  refuse: the pods have neither Bitnami's scripts nor Redis's files
- paths: [(raftkv.|)commonLabels.app$, (master|metrics|raftkv).podLabels.app$]
  when: "."
  refuse: the chart selects its pods by the label `app`, so remove it, and select by app.kubernetes.io/name
- paths: [master.dnsPolicy]
  when: Default
  refuse: the nodes find each other by the names of their pods
- paths: [(master|replica).containerPorts]
  refuse: the nodes listen at 6379; service.ports sets the port of a Service
- paths: [metrics.service.type]
  when: NodePort|LoadBalancer
  refuse: expose the exporter with a Service in extraDeploy
- paths: [metrics.(service|pod)Monitor.(additionalEndpoints|tlsConfig)]
  refuse: put such a monitor into extraDeploy
- paths: [namespaceOverride, replica.external(Master|Primary).enabled, (serviceBindings|useExternalDNS).enabled]
  refuse: it has no counterpart

- paths:
    - enabled|deploy # the usual conditions of a dependency
    - raftkv|takeover.(claim|skip|check)
    - architecture|nameOverride|fullnameOverride|clusterDomain|extraDeploy
    - commonConfiguration|commonLabels|commonAnnotations|secretAnnotations
    - image.(registry|repository|tag|digest|pullPolicy|pullSecrets)
    - auth.(enabled|password|existingSecret|existingSecretPasswordKey)
    - (master.)?serviceAccount.(create|name|annotations)
    - networkPolicy.(enabled|allowExternal|extraIngress|ingressNSMatchLabels|ingressNSPodMatchLabels)
    - master.(configuration|disableCommands|extraFlags|extraEnvVars|extraVolumes|extraVolumeMounts)
    - master.(resources|resourcesPreset|podLabels|podAnnotations|podSecurityContext|containerSecurityContext)
    - master.(nodeSelector|tolerations|affinity|nodeAffinityPreset|podAntiAffinityPreset|priorityClassName)
    - master.(topologySpreadConstraints|schedulerName|runtimeClassName|hostAliases|dnsPolicy|dnsConfig)
    - master.persistence.(enabled|size|storageClass|subPath)
    - master.service.(type|clusterIP|externalTrafficPolicy|loadBalancer(Class|IP|SourceRanges)|annotations|nodePorts)
    - master.service.(externalIPs|internalTrafficPolicy|sessionAffinity(Config)?|portNames)
    - (master|replica).service.ports
    - volumePermissions.enabled
    - networkPolicy.metrics
    - metrics.(enabled|image|command|extraArgs|extraEnvVars|extraVolumes|extraVolumeMounts|containerPorts)
    - metrics.(resources|containerSecurityContext|podLabels|podAnnotations|prometheusRule)
    - metrics.service.(enabled|ports|annotations|clusterIP)
    - metrics.(service|pod)Monitor.(enabled|namespace|additionalLabels|interval|scrapeTimeout|honorLabels)
    - metrics.(service|pod)Monitor.(relabell?ings|metricRelabelings|podTargetLabels|sampleLimit|targetLimit)
    - global # shared with the parent and its other dependencies

# Where a value may protect data or access, only these are known not to. Some belong to applications' charts.
- paths:
    - auth.(sentinel|usePasswordFiles?|usePasswordFileFromSecret|acl|username|database|existingSecretKey)
    - networkPolicy.(allowExternalEgress|extraEgress)
    - master.persistence.(path|accessModes)
  effect: false
- paths: [auth, networkPolicy, master.persistence, takeover]
  refuse: it has no counterpart
