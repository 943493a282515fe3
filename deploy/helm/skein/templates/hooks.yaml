{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- $hooks := dict "prepare" "pre-upgrade,pre-rollback" "finish" "post-upgrade,post-rollback" }}
{{- /* A plain cluster gathers its voters by itself, so its installation need not wait. */}}
{{- if or .Values.partitions.count .Values.restore.from (gt (include "skein.voters" . | int) 3) }}
{{- $_ := set $hooks "finish" (print "post-install," $hooks.finish) }}
{{- end }}
{{- range $step, $events := $hooks }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "skein.metadata" (list . (print "-" $step)) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The script retries by itself.
  backoffLimit: 0
  activeDeadlineSeconds: 86400
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "skein.jobMetadata" . | nindent 6 }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      restartPolicy: Never
      # As process 1, the script ignores SIGTERM, and it must not outlive its successor's start.
      terminationGracePeriodSeconds: 1
      containers:
        - name: {{ $step }}
          {{- include "skein.container" . | nindent 10 }}
          {{- include "skein.script" (list . "resize.sh") | nindent 10 }}
          env:
            - {name: STEP, value: {{ $step }}}
            - {name: SCHEME, value: {{ include "skein.scheme" . }}}
            - {name: PODS, value: {{ quote .Values.replicas }}}
            - {name: VOTERS, value: {{ include "skein.voters" . | quote }}}
            - {name: PARTITIONS, value: {{ quote .Values.partitions.count }}}
            - {name: COPIES, value: {{ quote .Values.partitions.copies }}}
            {{- include "skein.env" . | nindent 12 }}
          resources: {{ toJson .Values.jobs.resources }}
          volumeMounts: {{- include "skein.mounts" . | nindent 12 }}
      volumes: {{- include "skein.volumes" (list . "job") | nindent 8 }}
{{- end }}
{{- end }}
