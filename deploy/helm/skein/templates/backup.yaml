{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "skein.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: {{ quote $backup.timeZone }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template:
        metadata: {{- include "skein.jobMetadata" . | nindent 10 }}
        spec:
          {{- include "skein.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "skein.container" . | nindent 14 }}
              command: [skein, backup, save]
              {{- include "skein.backupEnv" . | nindent 14 }}
                - {name: SKEIN_CONNECT, value: {{ include "skein.connect" . | quote }}}
                - {name: BACKUP_RECIPIENTS, value: {{ join " " $backup.recipients | quote }}}
                - {name: BACKUP_MAX_AGE_HOURS, value: {{ int $backup.maxAgeHours | quote }}}
                {{- with $backup.adoptFrom }}
                - {name: SKEIN_BACKUP_ADOPT_FROM, value: {{ quote . }}}
                {{- end }}
                - {name: KEEP_DAYS, value: {{ int $backup.keepDays | quote }}}
                - {name: KEEP_COUNT, value: {{ int $backup.keepCount | quote }}}
              resources: {{ toJson .Values.jobs.resources }}
              volumeMounts:
                {{- include "skein.mounts" . | nindent 16 }}
                {{- if $backup.existingClaim }}
                - {name: backups, mountPath: /backups}
                {{- end }}
          volumes:
            {{- include "skein.volumes" (list . "job") | nindent 12 }}
            {{- with $backup.existingClaim }}
            - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
            {{- end }}
{{- end }}
