{{- if include "tenure.server.enabled" . }}
{{- $name := include "tenure.fullname" . }}
{{- $role := include "tenure.clusterWideName" (list . (print $name "-kubernetes-secrets")) }}
{{- range .Values.server.kubernetesSecrets.namespaces }}
---
# Lets the Kubernetes secrets engine create and delete accounts, permissions and tokens. With `bind`
# and `escalate`, Tenure's account can gain any permission in this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  namespace: {{ quote . }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/instance: {{ quote $.Release.Name }}
rules:
  - {apiGroups: [""], resources: [serviceaccounts/token], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [create, delete]}
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [create, get, delete]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [rolebindings], verbs: [create, get, delete]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [create, get, delete, bind, escalate]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [bind]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ quote . }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/instance: {{ quote $.Release.Name }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ include "tenure.serviceAccount" $ }}
    namespace: {{ quote $.Release.Namespace }}
{{- end }}
{{- end }}
