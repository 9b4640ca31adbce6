{{- if and (include "tenure.server.enabled" .) .Values.server.authDelegator.enabled }}
{{- $name := include "tenure.fullname" . -}}
# Lets Tenure validate service account tokens for the Kubernetes auth method. The subject must name
# the namespace that Tenure runs in.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "tenure.clusterWideName" (list . (print $name "-token-review")) }}
  labels:
    app.kubernetes.io/name: {{ $name }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: {{ include "tenure.serviceAccount" . }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
