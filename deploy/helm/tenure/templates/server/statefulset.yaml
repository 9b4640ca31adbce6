{{- if include "tenure.server.enabled" . -}}
{{ include "tenure.statefulSet" (list . (include "tenure.fullname" .) "server" .Values.server "server" (include "tenure.replicas" .)) }}
{{- end }}
