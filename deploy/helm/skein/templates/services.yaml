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
    - {name: client, port: {{ .Values.service.port }}, targetPort: client}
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
