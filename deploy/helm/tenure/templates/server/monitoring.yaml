{{- if include "tenure.server.enabled" . }}
{{- $name := include "tenure.fullname" . }}
{{- $both := .Values.global.serverTelemetry.prometheusOperator }}
{{- $monitor := .Values.serverTelemetry.serviceMonitor }}
{{- $rules := .Values.serverTelemetry.prometheusRules }}
{{- if include "tenure.serviceMonitor" . }}
---
# Lists every pod once, because a sealed pod serves metrics too.
{{ include "tenure.service.metrics" (list . $name) }}
{{- if include "tenure.readReplicas" . }}
---
{{ include "tenure.service.metrics" (list . (include "tenure.readReplicas.name" .)) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
    {{- $monitor.selectors | default (dict "release" "prometheus") | toYaml | nindent 4 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
      app.kubernetes.io/component: metrics
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ $monitor.interval }}
      scrapeTimeout: {{ $monitor.scrapeTimeout }}
{{- end }}
{{- if or $both $rules.enabled }}
{{- $alerts := .Files.Get "alerts.yaml" }}
{{- if include "tenure.serviceMonitor" . }}
  {{- /* The job is known, so the cluster is also down if Prometheus has found none of its pods. */}}
  {{- $up := printf "up{namespace=%q, job=%q}" .Release.Namespace $name }}
  {{- $alerts = replace `up{job="tenure"}` (printf "%s or absent(%s)" $up $up) $alerts }}
{{- end }}
{{- $groups := required "alerts.yaml is missing from the chart" (fromYaml $alerts).groups }}
{{- with $rules.rules }}{{ $groups = append $groups (dict "name" (print $name "-custom") "rules" .) }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
    {{- $rules.selectors | default (dict "release" "prometheus") | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
