{{/* A value as text. Helm reads numbers in values files as floats, and would print large ones with an exponent. */}}
{{- define "ringcache.text" -}}
{{- if kindIs "float64" . }}{{ toJson . }}
{{- else if kindIs "slice" . }}{{ join "," . }}
{{- else if not (kindIs "invalid" .) }}{{ . }}
{{- end }}
{{- end }}
