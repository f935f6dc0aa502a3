# The manual is docs/kubernetes.md in the coordd repository.

# The number of members: 1, 3, 5, 7 or 9. Change it with `helm upgrade`, never with `kubectl scale`.
replicas: 3

# The cluster name, which is part of each certificate. Fixed at install.
cluster: coordd

bootstrap:
  # The number of pods that form the cluster; further pods join. Fixed at install, and the lower
  # limit of `replicas`.
  size: 3
  # Never form a new cluster. Required after a restore, and to grow from a size of 1.
  joinOnly: false

image:
  # Build the image with `make image`, and push it to a registry that your nodes can reach.
  repository: coordd
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Set either existingSecret or certManager.issuerRef.name.
tls:
  # A Secret with ca.crt, and POD.crt and POD.key for each pod, from `coordd pki`.
  existingSecret: ""
  certManager:
    # The issuer must allow URI names.
    issuerRef: {name: "", kind: Issuer, group: cert-manager.io}
    # A Secret whose ca.crt is the trust bundle. Defaults to the CAs in all members' Secrets.
    caSecret: ""
    duration: 2160h
    # Additional names that clients connect to.
    dnsNames: []
  # The CAs of workload certificates, for users with `certificate` in users.yaml. Set either
  # existingSecret or existingConfigMap. These CAs cannot issue a member's certificate.
  clientCA:
    existingSecret: ""
    existingConfigMap: ""
    # The key with the PEM bundle. The pods mount no other key.
    key: ca.crt

auth:
  # A Secret with users.yaml and admin-password, and optionally read-token.
  existingSecret: ""
  # A user in users.yaml with `admin: true`, for backups, the hooks and `kubectl exec`. For
  # `helm test`, the user also needs access to its default namespace.
  adminUser: operator
  # Accept the Secret's read-token for /metrics and read-only HTTP access. The ServiceMonitor
  # implies this setting.
  readToken: false

# Allow a cluster without TLS or users. Every pod that can reach such a cluster has full access.
insecure: false

# Further settings of `coordd serve`, by flag name; see docs/reference/settings.md.
config:
  election-timeout-min: 1s
  election-timeout-max: 2s

# The data volume of each pod. Fixed at install.
persistence:
  size: 8Gi
  # Defaults to the cluster's default class.
  storageClass: ""

service:
  annotations: {}

podDisruptionBudget:
  enabled: true

serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The rules cover every coordd cluster in one Prometheus, so enable them in only one release.
prometheusRule:
  enabled: false
  labels: {}
  # Alert after this many hours without a successful backup. Must exceed the backup interval.
  backupMaxAgeHours: 26

backup:
  enabled: false
  schedule: "17 * * * *"
  # The number of snapshots to retain.
  keep: 24
  # The claim that stores the snapshots. By default the chart creates one, which outlives the release.
  existingClaim: ""
  size: 8Gi
  storageClass: ""
  # Render a pod for listing, verifying and copying the snapshots. Set this value only for
  # `helm template`; see docs/kubernetes-backup.md.
  toolbox: false

# While `file` is set, the release runs a restore Job instead of the cluster.
restore:
  # A file name on the backup claim.
  file: ""
  # The ID domain of the new cluster. With 0, the Job chooses one. Any other value must be from
  # 32768 to 65535, above the backup's, and never used before.
  domain: 0

rollout:
  # Accept an upgrade that can cost the quorum or stall. Set this value only to repair a cluster.
  force: false
  # How long a deleted pod keeps running while the quorum needs its vote. 0 turns the wait off.
  # If every running member is stopping, the wait ends within two minutes.
  quorumWaitSeconds: 600

upgrade:
  # The image tag whose upgrade to finish, such as "0.6.0". Finishing enables the new formats and ends
  # the rollback. Set this value once all pods run that tag. Any other tag ignores the value.
  finish: ""

scaleDown:
  # Run the hooks that check the quorum and remove members before an upgrade or rollback deletes pods.
  enabled: true

# Check the Secrets, the volumes, the pods and the StatefulSet before an install or upgrade.
preflight: true

# With less CPU, one namespace's flood can delay the others for seconds.
resources:
  requests: {cpu: 500m, memory: 256Mi}
jobResources:
  requests: {cpu: 50m, memory: 64Mi}

# required, preferred or none: whether each member gets its own Kubernetes node.
podAntiAffinity: required
nodeAffinity: {}
# Defaults to a best-effort spread across zones. A constraint without a labelSelector counts the members.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For the members' pods.
podLabels: {}
podAnnotations: {}
# For all other pods: hooks, backups, restores and the toolbox.
jobPodLabels: {}
jobPodAnnotations: {}
# The `affinity` of those pods. Its nodeAffinity defaults to that of the members.
jobAffinity: {}
# For the Go runtime, such as GOMEMLIMIT. Settings of coordd belong in `config`.
extraEnv: []

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# The prefix of all object names. Defaults to RELEASE-coordd, or to RELEASE if that contains "coordd".
# Fixed at install.
fullnameOverride: ""
# The DNS domain of the Kubernetes cluster. Fixed at install.
clusterDomain: cluster.local
