{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "skein.name" .)).data | default dict }}
{{- /* A look-up of a list is empty only if Helm cannot ask the cluster at all. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "auth.existingSecret is missing: without access to the cluster, as under helm template or Argo CD, each rendering would replace the password and the cluster's secret; create a Secret with the keys password and cluster, and name it there" }}
{{- end }}
{{- if and (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "skein.name" .)) (not (and $old.cluster $old.password)) }}
{{- fail "auth.existingSecret is missing: the pods run with secrets that the chart did not generate or cannot find; name their Secret there" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "skein.metadata" (list . "") | nindent 2 }}
  # The volumes outlive the release, and so does their password.
  annotations: {helm.sh/resource-policy: keep}
data:
  cluster: {{ $old.cluster | default (randAlphaNum 48 | b64enc) | quote }}
  password: {{ $old.password | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
