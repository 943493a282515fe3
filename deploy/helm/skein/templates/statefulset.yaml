# SPDX-License-Identifier: Apache-2.0
{{- $name := include "skein.name" . }}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 }}
{{- $scheme := include "skein.scheme" . }}
{{- $isEtcd := include "skein.isEtcd" . }}
{{- $port := include "skein.clientPort" . }}
{{- $config := ternary (omit .Values.config "redis-mode") .Values.config (not (empty $isEtcd)) }}
{{- $config = omit $config "join" }}
{{- $seeds := list }}
{{- range until (include "skein.founders" . | int) }}
{{- $seeds = append $seeds (printf "%s-%d.%s-peers" $name . $name) }}
{{- end }}
{{- $copies := .Values.replicas }}
{{- if .Values.partitions.count }}{{ $copies = .Values.partitions.copies }}{{ end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # The first pod cannot become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "skein.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "skein.selector" . | nindent 14 }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        # Any pod may become a voter, so no two share a machine.
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "skein.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $term }}}
          {{- end }}
      initContainers:
        - name: first-start
          {{- include "skein.container" . | nindent 10 }}
          {{- include "skein.script" (list . "first-start.sh") | nindent 10 }}
          workingDir: /data
          {{- if .Values.restore.from }}
          {{- include "skein.backupEnv" . | nindent 10 }}
          {{- else }}
          env:
            {{- include "skein.env" . | nindent 12 }}
            - {name: HOME, value: /tmp}
          {{- end }}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PODS, value: {{ ternary (len $seeds) .Values.replicas (empty .Values.restore.from) | quote }}}
            - {name: GROUP_COUNT, value: {{ .Values.config.groups | default 1 | quote }}}
            - {name: RESTORE_FROM, value: {{ quote .Values.restore.from }}}
            - {name: RESTORE_AT, value: {{ .Values.restore.at | default "latest" | quote }}}
            - {name: RESTORE_TIMELINE, value: {{ .Values.restore.timeline | default "" | quote }}}
            - {name: CLUSTER, value: {{ .Values.config.cluster | default "skein" | quote }}}
            {{- if and .Values.restore.from .Values.restore.identitySecret }}
            - {name: BACKUP_IDENTITY, value: /run/secrets/age/identity}
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- include "skein.mounts" . | nindent 12 }}
            {{- if and .Values.restore.from .Values.restore.identitySecret }}
            - {name: identity, mountPath: /run/secrets/age, readOnly: true}
            {{- end }}
            {{- if and .Values.restore.from .Values.backup.existingClaim }}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- end }}
      containers:
        - name: skein
          {{- include "skein.container" . | nindent 10 }}
          workingDir: /data
          {{- if $isEtcd }}
          command: [skein-etcd]
          {{- end }}
          args:
            {{- if not $isEtcd }}
            - serve
            {{- end }}
            - --discover=seeds:{{ join "," $seeds }}
            - --expect={{ len $seeds }}
            # Only the init container founds a cluster.
            - --join
            - --secret-file=/run/secrets/skein/cluster
            # A standby serves no HTTP, so its probes would fail.
            - --spare-learner
            - --gossip={{ $any }}:7301
            - --http={{ $any }}:7201
            {{- if $isEtcd }}
            - --http-password-file=/run/secrets/skein/password
            - --listen={{ $any }}:{{ $port }}
            {{- if not $config.advertise }}
            # Clients with auto-sync go on to use this name.
            - --advertise=$(POD).{{ $name }}-peers.{{ .Release.Namespace }}.svc:{{ $port }}
            {{- end }}
            {{- if and .Values.tls.existingSecret (not (or (get $config "tls-client-ca") (get $config "allow-unauthenticated"))) }}
            - --tls-client-ca=/run/secrets/skein/ca.crt
            {{- end }}
            {{- else }}
            - --requirepass-file=/run/secrets/skein/password
            {{- end }}
            {{- if .Values.auth.usersSecret }}
            - --users-file=/run/secrets/skein/users
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            {{- if not $isEtcd }}
            - --tls-listen={{ $any }}:7001
            - --tls-only
            {{- end }}
            - --tls-cert=/run/secrets/skein/tls.crt
            - --tls-key=/run/secrets/skein/tls.key
            - --http-tls-cert=/run/secrets/skein/tls.crt
            - --http-tls-key=/run/secrets/skein/tls.key
            {{- else if not $isEtcd }}
            - --listen={{ $any }}:7001
            - --allow-plaintext
            {{- end }}
            {{- if .Values.monitoring.enabled }}
            - --metrics={{ $any }}:7401
            - --allow-open-metrics
            {{- end }}
            {{- range $option, $value := $config }}
            {{- if kindIs "string" $value }}
            - {{ printf "--%s=%s" $option $value | quote }}
            {{- else if kindIs "slice" $value }}
            - {{ printf "--%s=%s" $option (join "," $value) | quote }}
            {{- else if eq (toJson $value) "true" }}
            - {{ printf "--%s" $option | quote }}
            {{- else if not (has (toJson $value) (list "false" "null")) }}
            {{- /* Without toJson, a million would be written as 1e+06. */}}
            - {{ printf "--%s=%s" $option (toJson $value) | quote }}
            {{- end }}
            {{- end }}
          env:
            # For kubectl exec. Unlike the client port, the API passes requests on to the leader.
            - {name: SKEIN_CONNECT, value: "{{ $scheme }}://{{ ternary "[::1]" "127.0.0.1" .Values.ipv6 }}:7201"}
            {{- if $isEtcd }}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- end }}
            - name: SKEIN_{{ if $isEtcd }}ETCD_{{ end }}ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- include "skein.env" . | nindent 12 }}
          ports:
            - {name: client, containerPort: {{ $port }}}
            - {name: raft, containerPort: 7101, protocol: UDP}
            - {name: http, containerPort: 7201}
            - {name: gossip, containerPort: 7301, protocol: UDP}
            {{- if .Values.monitoring.enabled }}
            - {name: metrics, containerPort: 7401}
            {{- end }}
          {{- /* With fewer than three copies, can-stop would never agree. */}}
          {{- if ge (int $copies) 3 }}
          lifecycle:
            preStop:
              exec: {{- include "skein.script" (list . "pre-stop.sh") | nindent 16 }}
          {{- end }}
          # HTTP opens once the node has a place in the cluster and has read its data.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: {{ div .Values.startupSeconds 5 }}
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ upper $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 3
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- include "skein.mounts" . | nindent 12 }}
      volumes:
        {{- include "skein.volumes" (list . "node") | nindent 8 }}
        {{- if .Values.restore.from }}
        {{- with .Values.restore.identitySecret }}
        - {name: identity, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
