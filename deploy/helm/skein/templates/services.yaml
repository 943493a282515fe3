# SPDX-License-Identifier: Apache-2.0
apiVersion: v1
kind: Service
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "skein.selector" . | nindent 4 }}
  ports:
    - {name: client, port: {{ include "skein.servicePort" . }}, targetPort: client}
{{- if include "skein.isEtcd" . }}
---
# For the chart's own commands. It is apart from the clients' Service, which may face the outside.
apiVersion: v1
kind: Service
metadata:
  {{- include "skein.metadata" (list . "-management") | nindent 2 }}
spec:
  selector: {{- include "skein.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 7201, targetPort: http}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "skein.metadata" (list . "-peers") | nindent 2 }}
spec:
  clusterIP: None
  # Pods become ready only after they have found each other through this name.
  publishNotReadyAddresses: true
  selector: {{- include "skein.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7301, protocol: UDP}
    {{- if .Values.monitoring.enabled }}
    - {name: metrics, port: 7401}
    {{- end }}
