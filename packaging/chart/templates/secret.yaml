{{- if not .Values.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "cassiopeia.name" .) -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "cassiopeia.metadata" (list . "node" "") | nindent 2 }}
  annotations:
    # The volumes outlive the release, and so do the clients that have this secret.
    helm.sh/resource-policy: keep
# A tool without `lookup` renders another secret each time. Applying that would split the cluster.
immutable: true
data:
  secret: {{ dig "data" "secret" (randAlphaNum 43 | b64enc) $installed | quote }}
{{- end }}
