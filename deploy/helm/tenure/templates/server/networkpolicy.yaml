{{- if and (include "tenure.server.enabled" .) .Values.server.networkPolicy.enabled }}
{{- $name := include "tenure.fullname" . }}
{{- $policy := .Values.server.networkPolicy -}}
# Allowed inbound connections. The health port is omitted on purpose: only the kubelet needs it, and
# network policies always allow traffic from a pod's own node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
spec:
  podSelector:
    {{- include "tenure.allNodes" . | nindent 4 }}
  policyTypes:
    - Ingress
    {{- if $policy.egress }}
    - Egress
    {{- end }}
  ingress:
    {{- with $policy.ingress }}
    {{- toYaml . | nindent 4 }}
    {{- if include "tenure.apply.job" $ }}
    # The Job that applies the configuration.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "tenure.apply.name" $ }}
      ports:
        - port: grpc
    {{- end }}
    {{- else }}
    # Clients, from any address. Restrict this to your known clients.
    - ports:
        - port: grpc
    {{- end }}
    # Traffic between Tenure nodes.
    - from:
        - podSelector:
            {{- include "tenure.allNodes" . | nindent 12 }}
      ports:
        - port: peers
    # Prometheus. Set the namespace that it runs in.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ toYaml $policy.monitoringNamespace }}
      ports:
        - port: metrics
  {{- with $policy.egress }}
  egress:
    - to:
        - podSelector:
            {{- include "tenure.allNodes" $ | nindent 12 }}
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
