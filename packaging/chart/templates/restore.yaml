{{- if .Values.restore.from }}
{{- $args := list "restore" .Values.restore.from "--once" }}
{{- range $option := list "at" "cluster" "rf" }}
{{- /* `with` would skip the number 0, with which the id of a cluster may begin. */}}
{{- $value := get $.Values.restore $option }}
{{- if toString $value }}{{ $args = concat $args (list (print "--" $option) $value) }}{{ end }}
{{- end }}
{{- range .Values.restore.args }}{{ $args = append $args . }}{{ end }}
{{- $pod := include "cassiopeia.backupPod" (list . $args) -}}
# The pod of a Job cannot change, so other values make a new Job. That does no harm: with --once
# the cluster itself decides, and a cluster that has data is left alone.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "cassiopeia.metadata" (list . "restore" (print "-restore-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  # The first attempts may come before the cluster has formed. Each one resumes the one before.
  backoffLimit: 12
  template:
    metadata:
      labels:
        {{- include "cassiopeia.labels" (list . "restore") | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- $pod | nindent 6 }}
{{- end }}
