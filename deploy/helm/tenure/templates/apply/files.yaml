{{- $job := include "tenure.apply.job" . }}
{{- if or $job .Values.server.selfInit.enabled }}
{{- $name := include "tenure.apply.name" . }}
{{- $files := dict }}
{{- range $file, $content := .Values.server.apply.files }}
  {{- $_ := set $files $file (kindIs "string" $content | ternary $content (toPrettyJson $content)) }}
{{- end }}
{{- if $job }}
  {{- $_ := set $files "helm-chart.hcl" (print (include "tenure.apply.access" .) "\n") }}
{{- end -}}
# The files for `tenure apply`. They refer to secrets, and contain none.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
{{- with $files }}
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
