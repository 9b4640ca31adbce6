{{- if include "tenure.readReplicas" . }}
{{- $name := include "tenure.readReplicas.name" . }}
{{- $own := .Values.server.readReplicas }}
{{- $values := include "tenure.readReplicas.values" . | fromYaml -}}
# The voters' configuration, except that these nodes join as non-voters. retry_join lists only the
# voters, so the founder of a new cluster never waits for a replica.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "tenure.metadata" (list . (print $name "-config") $name) | nindent 2 }}
data:
  tenure.hcl: |
    {{- regexReplaceAll `(?m) +$` (include "tenure.config.readReplica" . | nindent 4) "" }}
---
{{ include "tenure.statefulSet" (list . $name "replica" $values "server.readReplicas" (int $own.count)) }}
---
# Stable DNS names, such as {{ $name }}-0.{{ $name }}-internal, including those of sealed pods.
{{ include "tenure.service.internal" (list . $name) }}
{{- with $own.service }}
{{- if .enabled }}
---
# The client service. It routes to ready replicas, which serve reads and forward writes.
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list $ $name $name) | nindent 2 }}
  {{- include "tenure.fields" (list $ 2 (pick . "annotations")) }}
spec:
  type: {{ .type }}
  {{- with .clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  {{- if ne .type "ClusterIP" }}
  externalTrafficPolicy: {{ .externalTrafficPolicy }}
  {{- end }}
  {{- with .trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  {{- include "tenure.fields" (list $ 2 (pick . "loadBalancerSourceRanges")) }}
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: grpc
      port: {{ .port }}
      targetPort: grpc
      # Istio takes "grpc" to mean HTTP/2 without TLS.
      appProtocol: {{ ternary "grpc" "https" $.Values.global.tlsDisable }}
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
{{- end }}
{{- if and $own.disruptionBudget.enabled (gt (int $own.count) 1) }}
---
# Preserves read capacity during drains. Replicas do not vote, so one that is not ready can be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
spec:
  maxUnavailable: {{ $own.disruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
{{- end }}
{{- end }}
