{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* The mistakes that values.schema.json cannot explain. This file renders nothing. */}}
{{- $name := include "skein.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name a Service; set fullnameOverride to a letter followed by letters, digits and dashes" $name) }}
{{- end }}
{{- $isEtcd := include "skein.isEtcd" . }}
{{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec }}
{{- if ne (has "skein-etcd" ((first .template.spec.containers).command | default list)) (not (empty $isEtcd)) }}
{{- fail "program: this release runs the other program, whose data its volumes hold; install another release" }}
{{- end }}
{{- end }}
{{- with .Values }}
{{- if $isEtcd }}
{{- if or .partitions.count .auth.usersSecret }}
{{- fail "skein-etcd has no partitions and no auth.usersSecret; add its users with etcdctl" }}
{{- end }}
{{- if not (or (and .tls.existingSecret .tls.caKey) (get .config "allow-unauthenticated")) }}
{{- fail "skein-etcd would let anybody in: set tls.existingSecret, whose authority then signs the clients' certificates, or config.allow-unauthenticated" }}
{{- end }}
{{- end }}
{{- if not .image.repository }}
{{- fail "image.repository is missing: push Skein's image to your registry, and name it there" }}
{{- end }}
{{- if eq (int .replicas) 2 }}
{{- fail "replicas: two pods survive no failure; use 1, or at least 3" }}
{{- end }}
{{- if and .partitions.count (gt (int .partitions.copies) (int .replicas)) }}
{{- fail "partitions.copies exceeds replicas; each copy needs a pod" }}
{{- end }}
{{- if and (or .backup.enabled .restore.from) (eq (empty .backup.to) (empty .backup.existingClaim)) }}
{{- fail "backups need one place: set either backup.to or backup.existingClaim" }}
{{- end }}
{{- if and .restore.from (ne .restore.from "history") (or .restore.timeline (ne (.restore.at | default "latest") "latest")) }}
{{- fail "restore.at and restore.timeline need restore.from: history" }}
{{- end }}
{{- if and .backup.to (not (contains ":" .backup.to)) }}
{{- fail "backup.to must be an rclone path such as store:bucket/folder; for a volume, set backup.existingClaim" }}
{{- end }}
{{- if and .backup.to (or .backup.enabled .backup.ship) (not (or .backup.recipients .backup.unencrypted)) }}
{{- fail "backup.recipients is missing, so the bucket would get all data unencrypted; give a public key from age-keygen, or set backup.unencrypted" }}
{{- end }}
{{- if and (or .monitoring.serviceMonitor .monitoring.rules) (not .monitoring.enabled) }}
{{- fail "monitoring.serviceMonitor and monitoring.rules need monitoring.enabled" }}
{{- end }}
{{- if and (not $isEtcd) (get .config "tls-client-ca") (not (and .tls.existingSecret .tls.clientSecret)) }}
{{- fail "config.tls-client-ca needs tls.existingSecret, and tls.clientSecret for the chart's own commands" }}
{{- end }}
{{- range $option, $_ := .config }}
{{- if regexMatch "^(node|peers|data|discover|expect|voters|gossip|(peer-|tls-)?listen|http(-.*)?|metrics|witness|partitions|replicas|requirepass.*|(secret|users)-file|tls-(cert|key|only))$" $option }}
{{- fail (printf "config.%s: the chart decides this option; values.yaml lists what you can set instead" $option) }}
{{- end }}
{{- end }}
{{- range $label, $_ := pick .podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- fail (printf "podLabels: the chart selects its pods by %s; use another label" $label) }}
{{- end }}
{{- end }}
