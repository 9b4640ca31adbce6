{{- range include "tenure.tls.certificates" (list . "cert-manager") | fromJsonArray }}
{{- $settings := $.Values.tls.certManager }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "tenure.metadata" (list $ .name .name) | nindent 2 }}
spec:
  secretName: {{ .secret }}
  commonName: {{ .name }}
  usages: [digital signature, key encipherment, server auth]
  {{- with $settings.duration }}
  duration: {{ . }}
  {{- end }}
  {{- with $settings.renewBefore }}
  renewBefore: {{ . }}
  {{- end }}
  {{- include "tenure.fields" (list $ 2 (dict "issuerRef" $settings.issuerRef "ipAddresses" .ipAddresses "dnsNames" (prepend .dnsNames .name | uniq))) }}
{{- end }}
