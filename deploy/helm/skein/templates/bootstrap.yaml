{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /*
The permission to found an empty cluster: scripts/first-start.sh does that only while this job's pod
has a DNS record. The job ends once the cluster runs, and only an installation creates it. It is no
hook, because Helm would run that only after the pods were ready.
*/}}
{{- $founds := .Values.bootstrap }}
{{- if not (kindIs "bool" $founds) }}
{{- $founds = .Release.IsInstall }}
{{- /* Every rendering without access to the cluster, where look-ups are empty, counts as an installation. */}}
{{- if and $founds (not .Values.restore.from) (not (lookup "v1" "Secret" .Release.Namespace "")) }}
{{- fail "bootstrap is missing: without access to the cluster, as under helm template or Argo CD, the chart cannot tell a first installation from lost volumes; set bootstrap to true to found an empty cluster, and to false once it has formed" }}
{{- end }}
{{- end }}
{{- if and $founds (not .Values.restore.from) }}
apiVersion: v1
kind: Service
metadata:
  {{- include "skein.metadata" (list . "-bootstrap") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    job-name: {{ include "skein.name" . }}-bootstrap
  # Nothing listens there, but a Service without ports gets no records from some DNS servers.
  ports:
    - {name: none, port: 9}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "skein.metadata" (list . "-bootstrap") | nindent 2 }}
spec:
  # It has no time to live, so that a tool which applies the manifests again does not repeat it.
  template:
    metadata: {{- include "skein.jobMetadata" . | nindent 6 }}
    spec:
      {{- include "skein.pod" . | nindent 6 }}
      restartPolicy: OnFailure
      terminationGracePeriodSeconds: 1
      containers:
        - name: bootstrap
          {{- include "skein.container" . | nindent 10 }}
          # A node opens its HTTP port only once it belongs to a cluster.
          command:
            - bash
            - -c
            - |
              while sleep 1; do
                  for address in $(getent ahosts "$SERVICE-peers" | awk '$2 == "STREAM" { print $1 }'); do
                      timeout 3 bash -c ": </dev/tcp/$address/7201" 2>/dev/null && exit 0
                  done
              done
          env:
            - {name: SERVICE, value: {{ include "skein.name" . | quote }}}
          resources: {{ toJson .Values.jobs.resources }}
{{- end }}
