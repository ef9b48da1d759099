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

{{/* A quantity such as 2Gi, in whole MiB. */}}
{{- define "cassiopeia.mebibytes" -}}
{{- $unit := regexFind "[A-Za-z]+" . }}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- divf (mulf (trimSuffix $unit .) (get $units $unit)) $units.Mi | floor | int }}
{{- end }}
