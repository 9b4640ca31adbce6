{{- if include "tenure.server.enabled" . }}
{{- $name := include "tenure.fullname" . -}}
# Configuration shared by all nodes. Each node's name and addresses come from the StatefulSet's
# environment variables. Do not put secrets here. The server reads this at startup.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tenure.metadata" (list . (print $name "-config") $name) | nindent 2 }}
data:
  tenure.hcl: |
    {{- regexReplaceAll `(?m) +$` (include "tenure.config" . | nindent 4) "" }}
{{- end }}
