{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if not .Values.auth.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "skein.name" .)).data | default dict }}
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
