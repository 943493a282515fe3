{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels: {{- include "skein.selector" . | nindent 6 }}
  endpoints:
    # Only the headless Service has this port, and it lists the pods that are not ready too.
    - port: metrics
      interval: {{ quote $monitoring.interval }}
      # A pod keeps its name, but not its address.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if $monitoring.rules }}
{{- $own := printf "namespace=%q, job=%q" .Release.Namespace (include "skein.name" .) }}
{{- $file := .Files.Get "monitoring/alerts.yaml" | replace `job=~"skein.*"` $own | fromYaml }}
{{- $rules := list }}
{{- range $file.groups }}
{{- if has .name (list "skein" $.Values.program) }}
{{- range .rules }}
{{- if not (has .alert $monitoring.disabledAlerts) }}{{ $rules = append $rules . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    - name: skein
      rules: {{- toYaml $rules | nindent 8 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "skein.metadata" (list . "-dashboard") | nindent 2 }}
    {{- merge dict $monitoring.labels (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  {{ .Values.program }}.json: {{ .Files.Get (print "monitoring/dashboard" (trimPrefix "skein" .Values.program) ".json") | quote }}
{{- end }}
