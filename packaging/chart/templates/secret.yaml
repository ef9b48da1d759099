{{- if not .Values.existingSecret }}
{{- $name := include "cassiopeia.name" . }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name }}
{{- /* A node with another secret cannot reach the others, and neither can the scaler. */}}
{{- $nodes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range dig "spec" "template" "spec" "volumes" list $nodes }}
{{- if eq .name "secret" }}
{{- if ne .secret.secretName $name }}
{{- fail (printf "the nodes have their secret from the Secret %s: set existingSecret" .secret.secretName) }}
{{- else if not $installed }}
{{- fail (printf "the Secret %s is gone, and a new one would split the cluster: put /secrets/cluster/secret of a running pod into a Secret, and set existingSecret" $name) }}
{{- end }}
{{- end }}
{{- end -}}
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
