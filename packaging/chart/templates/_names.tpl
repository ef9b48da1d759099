{{- define "cassiopeia.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{- define "cassiopeia.secretName" -}}
{{ .Values.existingSecret | default (include "cassiopeia.name" .) }}
{{- end }}

{{- define "cassiopeia.serviceHost" -}}
{{ include "cassiopeia.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The headless Service. Members have full names, which resolve in every namespace. */}}
{{- define "cassiopeia.nodesHost" -}}
{{ include "cassiopeia.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of the founders. They do not depend on `replicas`, so scaling restarts no pod. */}}
{{- define "cassiopeia.founders" -}}
{{- range $pod := until (int .Values.replicationFactor) }}
{{- if $pod }},{{ end }}
{{- include "cassiopeia.name" $ }}-{{ $pod }}.{{ include "cassiopeia.nodesHost" $ }}:9000
{{- end }}
{{- end }}

{{/* The labels that select a component. Takes (list ROOT COMPONENT). */}}
{{- define "cassiopeia.labels" -}}
app.kubernetes.io/name: cassiopeia
app.kubernetes.io/instance: {{ include "cassiopeia.name" (first .) | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes (list ROOT COMPONENT SUFFIX_OF_THE_NAME). */}}
{{- define "cassiopeia.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "cassiopeia.name" $root) (last .) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "cassiopeia.labels" (initial .) | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service | quote }}
{{- end }}
