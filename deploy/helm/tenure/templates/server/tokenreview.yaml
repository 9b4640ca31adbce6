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
{{- if .Values.server.authDelegator.readNamespaces }}
{{- $reader := include "tenure.clusterWideName" (list . (print $name "-namespace-reader")) }}
---
# Lets the Kubernetes auth method and secrets engine read the labels that a role's namespace selector
# matches.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $reader }}
  labels:
    app.kubernetes.io/name: {{ $name }}
rules:
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $reader }}
  labels:
    app.kubernetes.io/name: {{ $name }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $reader }}
subjects:
  - kind: ServiceAccount
    name: {{ include "tenure.serviceAccount" . }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
{{- else if and (include "tenure.server.enabled" .) .Values.server.authDelegator.readNamespaces }}
{{- fail "server.authDelegator.readNamespaces needs server.authDelegator.enabled" }}
{{- end }}
