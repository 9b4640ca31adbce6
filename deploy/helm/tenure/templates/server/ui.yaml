{{- if include "tenure.ui" . }}
{{- $name := include "tenure.fullname" . }}
{{- $ui := .Values.ui }}
{{- $activeOnly := and $ui.activeVaultPodOnly (include "tenure.ha" .) }}
{{- if and $activeOnly (not (include "tenure.discovery" .)) }}
  {{- fail "ui.activeVaultPodOnly needs server.serviceAccount.serviceDiscovery.enabled" }}
{{- end }}
{{- if and $ui.serviceNodePort (eq $ui.serviceType "ClusterIP") }}
  {{- fail "ui.serviceNodePort needs ui.serviceType NodePort or LoadBalancer" }}
{{- end }}
{{- if and (or $ui.loadBalancerIP $ui.loadBalancerSourceRanges) (ne $ui.serviceType "LoadBalancer") }}
  {{- fail "ui.loadBalancerIP and ui.loadBalancerSourceRanges need ui.serviceType=LoadBalancer" }}
{{- end }}
{{- if regexMatch `(?m)^\s*ui\s*=\s*"?(false|0)` (include "tenure.config.settings" .) }}
  {{- fail "ui.enabled conflicts with `ui = false` in the server's configuration: remove that line" }}
{{- end -}}
# The web console. This is the client port, so the Service exposes the whole API.
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list . (print $name "-ui") $name) | nindent 2 }}
  {{- include "tenure.fields" (list . 2 (pick $ui "annotations")) }}
spec:
  type: {{ $ui.serviceType }}
  {{- if ne $ui.serviceType "ClusterIP" }}
  externalTrafficPolicy: {{ $ui.externalTrafficPolicy }}
  {{- end }}
  {{- with $ui.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  {{- with $ui.serviceIPFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- include "tenure.fields" (list . 2 (dict "loadBalancerSourceRanges" $ui.loadBalancerSourceRanges "ipFamilies" $ui.serviceIPFamilies)) }}
  {{- $notReady := toString $ui.publishNotReadyAddresses }}
  {{- if or (eq $notReady "true") (and (eq $notReady "-") (eq $ui.serviceType "ClusterIP") (not (include "tenure.hasSealProvider" .))) }}
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    app.kubernetes.io/name: {{ $name }}
    {{- if $activeOnly }}
    vault-active: "true"
    {{- end }}
  ports:
    - name: {{ include "tenure.scheme" . }}
      port: {{ $ui.externalPort }}
      targetPort: grpc
      {{- with $ui.serviceNodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
