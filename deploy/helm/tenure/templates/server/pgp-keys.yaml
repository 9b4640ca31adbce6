{{- if and (include "tenure.server.enabled" .) .Values.server.selfInit.enabled .Values.server.selfInit.recoveryKeys.pgpKeys }}
{{- $name := include "tenure.fullname" . -}}
# The public keys to which self-initialization encrypts the recovery key shares.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tenure.metadata" (list . (print $name "-pgp-keys") $name) | nindent 2 }}
data:
  {{- toYaml .Values.server.selfInit.recoveryKeys.pgpKeys | nindent 2 }}
{{- end }}
