{{- if include "tenure.claim" . }}
{{- $name := include "tenure.fullname" . -}}
# Records that a cluster exists, so that nodes with empty volumes never found a second one. Only the
# server writes its data. Never render `data` here, even empty: Helm and Argo CD would then reset it.
# The server also makes it immutable, so that a forced replacement fails.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tenure.metadata" (list . (print $name "-claim") $name) | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false,Replace=false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "tenure.metadata" (list . (print $name "-claim") $name) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, patch]
    resourceNames: [{{ $name }}-claim]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "tenure.metadata" (list . (print $name "-claim") $name) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-claim
subjects:
  - kind: ServiceAccount
    name: {{ include "tenure.serviceAccount" . }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
