{{- if and (include "tenure.server.enabled" .) .Values.server.route.enabled }}
{{- $name := include "tenure.fullname" . }}
{{- $route := .Values.server.route }}
{{- $service := .Values.server.service }}
{{- $active := and $route.activeService (include "tenure.ha" .) }}
{{- $tls := deepCopy $route.tls }}
{{- if not .Values.global.openshift }}
  {{- fail "server.route.enabled needs global.openshift" }}
{{- end }}
{{- if not $route.host }}
  {{- fail "server.route.enabled needs server.route.host" }}
{{- end }}
{{- if not $service.enabled }}
  {{- fail "server.route.enabled needs server.service.enabled" }}
{{- end }}
{{- if and $active (not $service.active.enabled) }}
  {{- fail "server.route.activeService needs server.service.active.enabled" }}
{{- end }}
{{- if ne .Values.global.tlsDisable (eq $tls.termination "edge") }}
  {{- fail "server.route.tls.termination must be edge with global.tlsDisable, and passthrough or reencrypt without it" }}
{{- end }}
{{- if and (eq $tls.termination "reencrypt") (not $tls.destinationCACertificate) (eq .Values.tls.source "generated") }}
  {{- $_ := set $tls "destinationCACertificate" (include "tenure.tls.authorities" . | fromJson).bundle }}
{{- end -}}
apiVersion: route.openshift.io/v1
kind: Route
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
    {{- with $route.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- include "tenure.fields" (list . 2 (pick $route "annotations")) }}
spec:
  host: {{ quote $route.host }}
  to:
    kind: Service
    name: {{ $name }}{{ if $active }}-active{{ end }}
    weight: 100
  port:
    targetPort: grpc
  {{- include "tenure.fields" (list . 2 (dict "tls" $tls)) }}
{{- end }}
