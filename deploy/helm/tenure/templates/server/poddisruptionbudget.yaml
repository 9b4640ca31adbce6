{{- if and (include "tenure.server.enabled" .) (gt (int (include "tenure.replicas" .)) 1) .Values.server.ha.disruptionBudget.enabled }}
{{- $name := include "tenure.fullname" . -}}
# Keeps drains from breaking the quorum. A sealed pod is not ready and counts as unavailable, so the
# next drain waits until the evicted pod is unsealed. A sealed pod still votes, which is why
# unhealthy pods are not always evictable.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
spec:
  {{- $limit := .Values.server.ha.disruptionBudget.maxUnavailable }}
  maxUnavailable: {{ kindIs "invalid" $limit | ternary 1 $limit }}
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
{{- end }}
