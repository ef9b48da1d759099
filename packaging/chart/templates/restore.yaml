{{- if .Values.restore.from }}
{{- $args := list "restore" .Values.restore.from "--once" }}
{{- range $option := list "at" "cluster" "rf" "renameDatacenters" }}
{{- /* `with` would skip the number 0, with which the id of a cluster may begin. */}}
{{- $value := get $.Values.restore $option }}
{{- if toString $value }}{{ $args = concat $args (list (print "--" (kebabcase $option)) $value) }}{{ end }}
{{- end }}
{{- if .Values.restore.accept }}{{ $args = append $args "--accept" }}{{ end }}
{{- range .Values.restore.args }}{{ $args = append $args . }}{{ end }}
{{- $pod := include "cassiopeia.backupPod" (list . $args) }}
{{- $isIncomplete := dict "operator" "In" "values" (list 1) }}
{{- $policy := dict "rules" (list (dict "action" "FailJob" "onExitCodes" $isIncomplete)) | toJson -}}
# A Job's pod and policy cannot change, so other values make a new Job. That does no harm: with
# --once the cluster itself decides, and a cluster that has data is left alone.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "cassiopeia.metadata" (list . "restore" (print "-restore-" (print $pod $policy | sha256sum | trunc 8))) | nindent 2 }}
spec:
  # The first attempts may come before the cluster has formed. Each one resumes the one before.
  backoffLimit: 12
  # After exit code 1 the restore has ended without some data, which no attempt would bring back.
  podFailurePolicy: {{ $policy }}
  template:
    metadata:
      labels:
        {{- include "cassiopeia.labels" (list . "restore") | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- $pod | nindent 6 }}
{{- end }}
