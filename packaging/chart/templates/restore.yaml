{{- if .Values.restore.from }}
{{- $args := list "restore" .Values.restore.from "--once" }}
{{- with .Values.restore.at }}{{ $args = concat $args (list "--at" .) }}{{ end }}
{{- with .Values.restore.cluster }}{{ $args = concat $args (list "--cluster" .) }}{{ end }}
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
