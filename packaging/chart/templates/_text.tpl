{{/* A scalar as a quoted string. `quote` alone would write 1048576 as 1.048576e+06. */}}
{{- define "cassiopeia.text" -}}
{{ kindIs "string" . | ternary . (toJson .) | toJson }}
{{- end }}

{{/* The same for an argument or a variable, in which Kubernetes would expand $(NAME). */}}
{{- define "cassiopeia.literal" -}}
{{ include "cassiopeia.text" . | replace "$" "$$" }}
{{- end }}

{{/* A map of labels or annotations, on one line. */}}
{{- define "cassiopeia.texts" -}}
{ {{- range $name, $value := . }} {{ toJson $name }}: {{ include "cassiopeia.text" $value }},{{ end }} }
{{- end }}

{{/* A map as items of `env`. */}}
{{- define "cassiopeia.variables" -}}
{{- range $name, $value := . }}
- name: {{ toJson $name }}
  value: {{ include "cassiopeia.literal" $value }}
{{- end }}
{{- end }}
