{{- $backup := .Values.backup }}
{{- if or $backup.to .Values.restore.from -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "cassiopeia.metadata" (list . "backup" "-backup") | nindent 2 }}
  annotations: {{ include "cassiopeia.texts" $backup.serviceAccountAnnotations }}
{{- end }}
{{- if $backup.to }}
{{- $args := list "backup" $backup.to "--every" $backup.every }}
{{- if ne $backup.keep "forever" }}{{ $args = concat $args (list "--keep" $backup.keep) }}{{ end }}
{{- if $backup.full }}{{ $args = append $args "--full" }}{{ end }}
{{- if $backup.unencrypted }}{{ $args = append $args "--unencrypted" }}{{ end }}
{{- if $backup.filesInPlace }}{{ $args = append $args "--files-in-place" }}{{ end }}
{{- range $backup.args }}{{ $args = append $args . }}{{ end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "cassiopeia.metadata" (list . "backup" "-backup") | nindent 2 }}
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- include "cassiopeia.labels" (list . "backup") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "cassiopeia.labels" (list . "backup") | nindent 8 }}
    spec:
      {{- include "cassiopeia.backupPod" (list . $args) | nindent 6 }}
{{- end }}
