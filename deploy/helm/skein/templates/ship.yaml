{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.backup.ship }}
{{- $backup := .Values.backup }}
{{- if eq (empty $backup.to) (empty $backup.existingClaim) }}
{{- fail "backup.ship needs one place: set either backup.to or backup.existingClaim" }}
{{- end }}
{{- $pod := include "skein.jobMetadata" . | fromYaml }}
{{- $_ := set $pod.labels "app.kubernetes.io/component" "ship" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "skein.metadata" (list . "-ship") | nindent 2 }}
spec:
  # Two pods would store everything twice. The next one continues from the cursor in the place.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ pick $pod.labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" | toJson }}
  template:
    metadata: {{ toJson $pod }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      containers:
        - name: ship
          {{- include "skein.container" . | nindent 10 }}
          command: [skein, backup, ship]
          {{- include "skein.backupEnv" . | nindent 10 }}
            - {name: SKEIN_CONNECT, value: {{ include "skein.connect" . | quote }}}
            - {name: BACKUP_RECIPIENTS, value: {{ join " " $backup.recipients | quote }}}
            - {name: BACKUP_MAX_AGE_HOURS, value: {{ int $backup.maxAgeHours | quote }}}
            - {name: BACKUP_MAX_LOSS_SECONDS, value: {{ int $backup.maxLossSeconds | quote }}}
            {{- with $backup.adoptFrom }}
            - {name: SKEIN_BACKUP_ADOPT_FROM, value: {{ quote . }}}
            {{- end }}
            - {name: KEEP_DAYS, value: {{ int $backup.keepDays | quote }}}
            - {name: KEEP_COUNT, value: {{ int $backup.keepCount | quote }}}
          resources: {{ toJson .Values.jobs.resources }}
          volumeMounts:
            {{- include "skein.mounts" . | nindent 12 }}
            {{- if $backup.existingClaim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
      volumes:
        {{- include "skein.volumes" (list . "job") | nindent 8 }}
        {{- with $backup.existingClaim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
{{- end }}
