{{- if include "tenure.server.enabled" . }}
{{- $name := include "tenure.fullname" . }}
{{- $service := .Values.server.service }}
{{- $all := list }}
{{- if $service.enabled }}
  {{- $all = append $all (dict "name" $name "nodePort" $service.nodePort "clusterIP" $service.clusterIP) }}
  {{- range $role, $active := dict "active" "true" "standby" "false" }}
    {{- if and (include "tenure.ha" $) (get $service $role).enabled }}
      {{- $all = append $all (dict "name" (print $name "-" $role) "active" $active
            "nodePort" (get $service (print $role "NodePort")) "annotations" (get $service $role).annotations) }}
    {{- end }}
  {{- end }}
{{- end -}}
# Stable DNS names, such as {{ $name }}-0.{{ $name }}-internal, for peer traffic and for addressing one node.
# Pods that are not ready are included, because a sealed node votes, replicates and must be
# reachable for unsealing.
{{ include "tenure.service.internal" (list . $name) }}
{{- range $all }}
{{- $annotations := dict }}
{{- range list $service.annotations .annotations }}
  {{- $annotations = mergeOverwrite $annotations ((include "tenure.fields" (list $ 0 (dict "all" .)) | fromYaml).all | default dict) }}
{{- end }}
---
{{- if not .active }}
# The client service. It routes to ready pods, active or standby; each can serve any request.
{{- end }}
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list $ .name $name) | nindent 2 }}
  {{- include "tenure.fields" (list $ 2 (dict "annotations" $annotations)) }}
spec:
  type: {{ $service.type }}
  {{- with .clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- if $service.publishNotReadyAddresses }}
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    app.kubernetes.io/name: {{ $name }}
    {{- with .active }}
    vault-active: {{ quote . }}
    {{- end }}
  ports:
    - name: grpc
      port: {{ $service.port }}
      targetPort: grpc
      # Istio takes "grpc" to mean HTTP/2 without TLS.
      appProtocol: {{ ternary "grpc" "https" $.Values.global.tlsDisable }}
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
{{- end }}
