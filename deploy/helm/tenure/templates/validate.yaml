{{- /* Rejects combinations of values that values.schema.json cannot explain. Renders nothing. */}}
{{- $server := .Values.server }}
{{- $name := include "tenure.fullname" . }}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail "enabled=false works only as the condition of a parent chart's dependency: set that condition, or global.enabled=false" }}
{{- end }}
{{- if gt (len $name) 48 }}
  {{- fail (printf "the name %s is longer than 48 characters: set fullnameOverride" $name) }}
{{- end }}
{{- if and (eq .Values.tls.source "cert-manager") (not .Values.tls.certManager.issuerRef.name) }}
  {{- fail "tls.source=cert-manager needs tls.certManager.issuerRef.name" }}
{{- end }}
{{- if and (ne .Values.tls.source "cert-manager") (compact (values .Values.tls.certManager)) }}
  {{- fail "tls.certManager needs tls.source=cert-manager" }}
{{- end }}
{{- if and (eq .Values.tls.source "secret") (or .Values.tls.extraDnsNames .Values.tls.extraIpAddresses) }}
  {{- fail "tls.extraDnsNames and tls.extraIpAddresses cannot change a certificate that you provide" }}
{{- end }}

{{- if include "tenure.injector.enabled" . }}
  {{- include "tenure.validate.pods" (list . (include "tenure.injector.name" .) "webhook" .Values.injector "injector" (int .Values.injector.replicas)) }}
  {{- $certs := .Values.injector.certs }}
  {{- if and (not $certs.secretName) (or $certs.caBundle (ne $certs.certName "tls.crt") (ne $certs.keyName "tls.key")) }}
    {{- fail "injector.certs.caBundle, certName and keyName need injector.certs.secretName" }}
  {{- end }}
  {{- if not (or (include "tenure.externalAddr" .) (and (include "tenure.server.enabled" .) $server.service.enabled)) }}
    {{- fail "the injector needs server.enabled and server.service.enabled, or global.externalVaultAddr" }}
  {{- end }}
{{- end }}

{{- if not (include "tenure.server.enabled" .) }}
  {{- range $key, $value := dict "selfInit" $server.selfInit.enabled "apply.files" $server.apply.files "route" $server.route.enabled "readReplicas" $server.readReplicas.count }}
    {{- if $value }}
      {{- fail (printf "server.%s needs server.enabled, and no global.externalVaultAddr" $key) }}
    {{- end }}
  {{- end }}
{{- else }}
  {{- $ha := include "tenure.ha" . }}
  {{- if and (ne (toString $server.ha.enabled) "-") (eq (toString $server.ha.enabled) (toString $server.standalone.enabled)) }}
    {{- fail "enable exactly one of server.ha.enabled and server.standalone.enabled" }}
  {{- end }}
  {{- if and $ha $server.standalone.config }}
    {{- fail "server.standalone.config needs server.standalone.enabled=true" }}
  {{- end }}
  {{- if and (not $ha) $server.ha.raft.config }}
    {{- fail "server.ha.raft.config needs server.ha.enabled=true" }}
  {{- end }}
  {{- if and (not $ha) (or (ne (int $server.ha.replicas) 3) $server.ha.disruptionBudget.maxUnavailable) }}
    {{- fail "server.ha.replicas and server.ha.disruptionBudget.maxUnavailable need server.ha.enabled=true" }}
  {{- end }}
  {{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
  {{- $wanted := include "tenure.replicas" . | int }}
  {{- if le (mul $wanted 2) $current }}
    {{- fail (printf "scaling from %d nodes to %d would lose the quorum. Check server.ha and server.standalone. If you have already removed those nodes with `tenure operator raft remove-peer`, first run `kubectl -n %s scale statefulset %s --replicas=%d`" $current $wanted .Release.Namespace $name $wanted) }}
  {{- end }}
  {{- if not (or $server.serviceAccount.create $server.serviceAccount.name) }}
    {{- fail "server.serviceAccount.create=false needs server.serviceAccount.name: other pods share the default account, and would receive Tenure's permissions" }}
  {{- end }}
  {{- if and $ha $server.service.enabled (not (include "tenure.discovery" .)) (or $server.service.active.enabled $server.service.standby.enabled) }}
    {{- fail "server.service.active.enabled and server.service.standby.enabled need server.serviceAccount.serviceDiscovery.enabled" }}
  {{- end }}
  {{- if and (eq $server.service.type "ClusterIP") (or $server.service.nodePort $server.service.activeNodePort $server.service.standbyNodePort) }}
    {{- fail "server.service.nodePort, activeNodePort and standbyNodePort need server.service.type NodePort or LoadBalancer" }}
  {{- end }}
  {{- $tolerated := max 1 (div (sub (include "tenure.replicas" .) 1) 2) }}
  {{- if gt (int64 $server.ha.disruptionBudget.maxUnavailable) $tolerated }}
    {{- fail (printf "server.ha.disruptionBudget.maxUnavailable above %d would let a drain break the quorum" $tolerated) }}
  {{- end }}

  {{- if include "tenure.readReplicas" . }}{{ include "tenure.validate.readReplicas" . }}{{ end }}
  {{- include "tenure.validate.pods" (list . $name "server" $server "server" $wanted) }}
  {{- include "tenure.validate.environment" . }}
  {{- include "tenure.validate.config" . }}
  {{- include "tenure.validate.seal" . }}
  {{- include "tenure.validate.audit" . }}
  {{- if $server.selfInit }}{{ include "tenure.validate.selfInit" . }}{{ end }}
  {{- if $server.apply }}{{ include "tenure.validate.apply" . }}{{ end }}

  {{- range $schedule, $settings := $server.backups.schedules }}
    {{- if and (eq $settings.storage_type "local") (not $server.backups.existingClaim) (not $settings.path_prefix) }}
      {{- fail (printf "server.backups.schedules.%s needs server.backups.existingClaim, or a path_prefix in one of server.volumeMounts" $schedule) }}
    {{- end }}
  {{- end }}
{{- end }}
