{{- if include "tenure.server.enabled" . }}
{{- $name := include "tenure.fullname" . }}
{{- $both := .Values.global.serverTelemetry.prometheusOperator }}
{{- $monitor := .Values.serverTelemetry.serviceMonitor }}
{{- $rules := .Values.serverTelemetry.prometheusRules }}
{{- if or $both $monitor.enabled }}
---
# Lists every pod once, because a sealed pod serves metrics too.
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list . (print $name "-metrics") $name) | nindent 2 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: metrics
      port: 9200
      targetPort: metrics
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
{{- $groups := required "alerts.yaml is missing from the chart" (.Files.Get "alerts.yaml" | fromYaml).groups }}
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
