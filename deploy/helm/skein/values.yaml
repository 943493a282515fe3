# SPDX-License-Identifier: Apache-2.0
# docs/store/kubernetes.md shows how to use these values.

# skein is the Redis-compatible store, and skein-etcd serves etcd's API. A release keeps its choice.
program: skein

image:
  # Required: where you have pushed the image. No public registry has it.
  repository: ""
  tag: "" # by default the chart's appVersion
  digest: "" # sha256:..., which overrides the tag
  pullPolicy: IfNotPresent
imagePullSecrets: []
# The name of the Service and the StatefulSet. By default it is RELEASE-skein, or RELEASE if that
# contains "skein".
fullnameOverride: ""

# Pods: 1, or 3 to 14. Change this with helm upgrade, and never with kubectl scale.
replicas: 3
# How many of them vote: 3, 5 or 7. The others are learners. With partitions, all pods vote.
voters: 3
partitions:
  # Above 0, the keys are divided into at least so many partitions. That cannot be undone.
  count: 0
  copies: 3

# Options of skein serve or skein-etcd, without the dashes. A change restarts the pods one at a time.
config:
  redis-mode: standalone # skein-etcd ignores it
  replace-after-ms: 5m

auth:
  # A Secret with the keys "password" (of the admin "default") and "cluster" (which admits a node).
  # Without it, helm install generates a Secret. helm template and Argo CD need your own.
  existingSecret: ""
  # A Secret whose key "users" is a --users-file.
  usersSecret: ""

tls:
  # A Secret with tls.crt and tls.key. With it, the client port and the HTTP port speak only TLS.
  # skein-etcd then takes only clients with a certificate from the authority below.
  existingSecret: ""
  # The Secret's key with the authority; "" if a public authority has signed the certificate.
  caKey: ca.crt
  # A name in the certificate, which the chart's own commands check; by default the Service's.
  serverName: ""
  # With config.tls-client-ca: a Secret with the tls.crt and tls.key that those commands present.
  clientSecret: ""

service:
  type: ClusterIP
  port: 0 # by default 7001, or 2379 for skein-etcd
  annotations: {}
# Whether the pods' addresses are IPv6.
ipv6: false

persistence:
  size: 10Gi
  storageClass: "" # by default the cluster's; "-" for volumes without a class

backup:
  enabled: false
  schedule: "17 3 * * *"
  timeZone: Etc/UTC
  # Give one of these: an rclone path such as "store:bucket/folder", or a PersistentVolumeClaim.
  to: ""
  existingClaim: ""
  # A Secret with rclone's variables, such as RCLONE_CONFIG_STORE_TYPE.
  envSecret: ""
  # The id of the cluster that owns that place, if this release has replaced it and takes it over.
  adoptFrom: ""
  # Public keys of age, for which backups are encrypted. A bucket needs one, unless you set unencrypted.
  recipients: []
  unencrypted: false
  # Older backups are removed, but never the newest keepCount.
  keepDays: 14
  keepCount: 3
  # The cluster is degraded once its newest backup is older.
  maxAgeHours: 26
  # A run is ended after this time, so that it cannot block the following runs.
  timeoutSeconds: 21600
  # Ship the history continuously to the same place, with a daily backup of its own.
  ship: false
  # At most so much is then lost with the volumes; 5 or more.
  maxLossSeconds: 60

# Whether pods with empty volumes may found an empty cluster, once. By default they may only when the
# release is installed. helm template and Argo CD need true at first, and false once it has formed.
bootstrap: null

restore:
  # "latest" for the newest state, whether that is a backup or shipped history; "history"; or a
  # backup or RDB file in the place given above. A new cluster starts from it.
  from: ""
  # With "history": a time, and a timeline if several were shipped at that time.
  at: latest
  timeline: ""
  # A Secret whose key "identity" is the private key of age.
  identitySecret: ""

monitoring:
  # Serve metrics without credentials on port 7401 of each pod. They contain no keys or values.
  enabled: false
  # These two need the Prometheus Operator.
  serviceMonitor: false
  rules: false
  # A ConfigMap with the label grafana_dashboard, which Grafana's sidecar imports.
  dashboard: false
  # Labels for these three, by which your Prometheus selects them.
  labels: {}
  interval: 15s
  disabledAlerts: []

# The keys may use a little under half of the memory limit.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}
# How long a pod may take to find its cluster. Reading its data has no limit while it advances.
startupSeconds: 1800
# How long a pod that is to stop waits for skein cluster can-stop.
terminationGracePeriodSeconds: 3600
# "required" gives each pod a machine of its own. "preferred" is for trials on fewer machines.
antiAffinity: required
nodeAffinity: {}
podAnnotations: {}

# The pods that take backups and change the members.
jobs:
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  podAnnotations: {}

# The rest applies to the nodes and the jobs alike.
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 10001 # null where the platform assigns it
  # Otherwise every start would open the private data files to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
