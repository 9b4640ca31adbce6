{{- if and (include "tenure.server.enabled" .) .Values.server.serviceAccount.create -}}
# Tenure authenticates to the Kubernetes API with this account's token. The token is mounted only in
# pods that opt in, as the StatefulSet's do.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "tenure.metadata" (list . (include "tenure.serviceAccount" .) (include "tenure.fullname" .)) | nindent 2 }}
    {{- with .Values.server.serviceAccount.extraLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- $annotations := (include "tenure.fields" (list . 0 (pick .Values.server.serviceAccount "annotations")) | fromYaml).annotations | default dict }}
  {{- range $key, $value := include "tenure.workloadIdentity" . | fromJson }}
    {{- if hasKey $annotations $key }}
      {{- fail (printf "server.workloadIdentity and server.serviceAccount.annotations both set %s: remove one" $key) }}
    {{- end }}
    {{- $_ := set $annotations $key $value }}
  {{- end }}
  {{- include "tenure.fields" (list . 2 (dict "annotations" $annotations)) }}
automountServiceAccountToken: false
{{- end }}
