{{- if and (include "tenure.server.enabled" .) (include "tenure.discovery" .) }}
{{- $name := include "tenure.fullname" . -}}
# Lets each node label its pod. Patching a pod can change its image, so the role covers only
# Tenure's pods. It covers at least seven, so that `kubectl scale` works.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "tenure.metadata" (list . (print $name "-discovery") $name) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
    resourceNames:
      {{- range until (int (max 7 (include "tenure.replicas" .))) }}
      - {{ $name }}-{{ . }}
      {{- end }}
      {{- with include "tenure.readReplicas" . }}
      {{- range until (int (max 7 .)) }}
      - {{ include "tenure.readReplicas.name" $ }}-{{ . }}
      {{- end }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "tenure.metadata" (list . (print $name "-discovery") $name) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-discovery
subjects:
  - kind: ServiceAccount
    name: {{ include "tenure.serviceAccount" . }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
