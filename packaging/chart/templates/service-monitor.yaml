{{- $monitor := .Values.serviceMonitor }}
{{- if $monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "cassiopeia.metadata" (list . "monitor" "") | nindent 2 }}
    {{- range $label, $value := $monitor.labels }}
    {{ toJson $label }}: {{ include "cassiopeia.text" $value }}
    {{- end }}
spec:
  # The headless Service, which also lists the nodes that are not ready.
  selector:
    matchLabels:
      {{- include "cassiopeia.labels" (list . "node") | nindent 6 }}
  # The job is then `cassiopeia`, as the alerts in packaging/monitoring expect.
  jobLabel: app.kubernetes.io/name
  endpoints:
    - port: cassio
      path: /metrics
      interval: {{ quote $monitor.interval }}
      scheme: https
      authorization:
        credentials: { name: {{ quote $monitor.secret }}, key: token }
      tlsConfig:
        serverName: {{ include "cassiopeia.serviceHost" . | quote }}
        ca:
          secret: { name: {{ quote $monitor.secret }}, key: ca.crt }
{{- end }}
