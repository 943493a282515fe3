{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{/* A CronJob's name may have 52 characters. The digest keeps shortened names distinct. */}}
{{- define "skein.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains "skein" $name) }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end -}}
{{- if gt (len $name) 40 -}}
{{- $name = printf "%s-%s" (trunc 33 $name) (sha256sum $name | trunc 6) -}}
{{- end -}}
{{- .Values.fullnameOverride | default $name -}}
{{- end }}

{{- define "skein.selector" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ include "skein.name" . | quote }}
{{- end }}

{{/* Takes the root and a suffix for the name. It ends with the labels, so that more can follow. */}}
{{- define "skein.metadata" -}}
{{- $root := first . -}}
name: {{ include "skein.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "skein.selector" $root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{/* The same for three pods and for more, so that scaling restarts no pod. */}}
{{- define "skein.founders" }}{{ min 3 .Values.replicas }}{{ end }}

{{- define "skein.voters" -}}
{{- if .Values.partitions.count }}{{ .Values.replicas }}
{{- else }}{{ min .Values.voters .Values.replicas }}{{ end -}}
{{- end }}

{{- define "skein.scheme" }}http{{ if .Values.tls.existingSecret }}s{{ end }}{{ end }}

{{- define "skein.isEtcd" }}{{ if eq .Values.program "skein-etcd" }}true{{ end }}{{ end }}

{{- define "skein.clientPort" }}{{ if include "skein.isEtcd" . }}2379{{ else }}7001{{ end }}{{ end }}

{{- define "skein.servicePort" }}{{ .Values.service.port | default (include "skein.clientPort" .) }}{{ end }}

{{/* Where the tools reach the cluster. The client port of skein-etcd is not for them. */}}
{{- define "skein.connect" -}}
{{- $name := include "skein.name" . -}}
{{- if include "skein.isEtcd" . -}}
{{ include "skein.scheme" . }}://{{ $name }}-management:7201
{{- else -}}
{{ $name }}:{{ include "skein.servicePort" . }}
{{- end -}}
{{- end }}

{{/* ---- what all pods share ---- */}}

{{- define "skein.pod" -}}
automountServiceAccountToken: false
# Kubernetes would set SKEIN_PORT and others, and skein reads SKEIN_* as options.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "skein.container" -}}
{{- with .Values.image -}}
{{- if .digest -}}
image: {{ printf "%s@%s" .repository .digest | quote }}
{{- else -}}
image: {{ printf "%s:%s" .repository (.tag | default $.Chart.AppVersion) | quote }}
{{- end }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* Takes the root and a file of scripts/. A hook cannot use a ConfigMap, which changes later. */}}
{{- define "skein.script" -}}
command:
  - bash
  - -c
  - |
    {{- (first .).Files.Get (print "scripts/" (last .)) | trim | nindent 4 }}
{{- end }}

{{- define "skein.env" -}}
- {name: SERVICE, value: {{ include "skein.name" . | quote }}}
- {name: SERVICE_PORT, value: {{ include "skein.servicePort" . | quote }}}
- {name: SERVICE_CONNECT, value: {{ include "skein.connect" . | quote }}}
{{- if include "skein.isEtcd" . }}
- {name: SKEIN_PROGRAM, value: skein-etcd}
{{- end }}
- {name: TMPDIR, value: /tmp}
- {name: SKEIN_PASSWORD_FILE, value: /run/secrets/skein/password}
{{- if .Values.tls.existingSecret }}
- {name: SKEIN_TLS, value: "true"}
- {name: SKEIN_TLS_NAME, value: {{ .Values.tls.serverName | default (include "skein.name" .) | quote }}}
{{- if .Values.tls.caKey }}
- {name: SKEIN_TLS_CA, value: /run/secrets/skein/ca.crt}
{{- end }}
{{- if .Values.tls.clientSecret }}
- {name: SKEIN_CLIENT_TLS_CERT, value: /run/secrets/skein/client.crt}
- {name: SKEIN_CLIENT_TLS_KEY, value: /run/secrets/skein/client.key}
{{- end }}
{{- end }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "skein.mounts" -}}
# Without subPath, so that a new password or certificate reaches a running node.
- {name: secrets, mountPath: /run/secrets/skein, readOnly: true}
- {name: tmp, mountPath: /tmp}
{{- range .Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/*
Takes the root and "node" or "job". A job gets only a client's secrets. They are optional for it,
because a hook may run before the release has created them.
*/}}
{{- define "skein.volumes" -}}
{{- $values := (first .).Values -}}
{{- $isNode := eq (last .) "node" -}}
- {name: tmp, emptyDir: {}}
- name: secrets
  projected:
    defaultMode: 288 # 0440
    sources:
      - secret:
          name: {{ $values.auth.existingSecret | default (include "skein.name" (first .)) | quote }}
          optional: {{ not $isNode }}
          items:
            - {key: password, path: password}
            {{- if $isNode }}
            - {key: cluster, path: cluster}
            {{- end }}
      {{- if and $isNode $values.auth.usersSecret }}
      - secret:
          name: {{ quote $values.auth.usersSecret }}
          items: [{key: users, path: users}]
      {{- end }}
      {{- if and $values.tls.existingSecret (or $isNode $values.tls.caKey) }}
      - secret:
          name: {{ quote $values.tls.existingSecret }}
          optional: {{ not $isNode }}
          items:
            {{- with $values.tls.caKey }}
            - {key: {{ quote . }}, path: ca.crt}
            {{- end }}
            {{- if $isNode }}
            - {key: tls.crt, path: tls.crt}
            - {key: tls.key, path: tls.key}
            {{- end }}
      {{- end }}
      {{- with $values.tls.clientSecret }}
      - secret:
          name: {{ quote . }}
          optional: {{ not $isNode }}
          items: [{key: tls.crt, path: client.crt}, {key: tls.key, path: client.key}]
      {{- end }}
{{- range $values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "skein.jobMetadata" -}}
labels:
  # Not the nodes' name, or the Services would send clients here.
  app.kubernetes.io/name: skein-job
  app.kubernetes.io/instance: {{ include "skein.name" . | quote }}
  {{- with .Values.podLabels }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with .Values.jobs.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* ---- what a backup and a restore share ---- */}}

{{/* It ends with the variables, so that more can follow. */}}
{{- define "skein.backupEnv" -}}
{{- with .Values.backup.envSecret -}}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{ end -}}
env:
  {{- include "skein.env" . | nindent 2 }}
  - {name: HOME, value: /tmp}
  - {name: BACKUP_TO, value: {{ .Values.backup.to | default "/backups" | quote }}}
{{- end }}
