{{/* The server's configuration file. */}}
{{- define "tenure.config" -}}
{{- $server := .Values.server -}}
{{- $custom := include "tenure.ha" . | empty | ternary $server.standalone.config $server.ha.raft.config -}}
{{- if $custom }}{{ include "tenure.tpl" (list . $custom) }}{{ else }}{{ include "tenure.config.base" . }}{{ end }}
{{- if and (include "tenure.ui" .) (not (regexMatch `(?m)^\s*ui\s*=` (print $custom "\n" $server.extraConfig))) }}

ui = true
{{- end }}
{{- range $type, $settings := $server.seal }}

seal {{ quote $type }} {
  {{- range $key, $value := $settings }}
  {{ $key }} = {{ toRawJson $value }}
  {{- end }}
}
{{- end }}
{{- if $server.selfInit.enabled }}

{{ include "tenure.config.selfInit" . }}
{{- end }}
{{- if $server.audit.enabled }}

audit "file" "file" {
  options {
    file_path = {{ ternary (printf "%s/audit.log" $server.auditStorage.mountPath) "stdout" $server.auditStorage.enabled | quote }}
  }
}
{{- end }}
{{- include "tenure.config.auditDevices" . }}
{{- range $name, $schedule := $server.backups.schedules }}

snapshot_auto {{ quote $name }} {
  {{- if and (eq $schedule.storage_type "local") (not $schedule.path_prefix) }}
  path_prefix = "/var/backups/tenure"
  {{- end }}
  {{- range $key, $value := $schedule }}
  {{ $key }} = {{ toRawJson $value }}
  {{- end }}
}
{{- end }}
{{- with $server.extraConfig }}

{{ include "tenure.tpl" (list $ .) }}
{{- end }}
{{- end }}

{{/* The configuration file of a read replica. It keeps self_init, which `initialize` stanzas require. */}}
{{- define "tenure.config.readReplica" -}}
{{ include "tenure.config" (merge (dict "isReadReplica" true) .) }}
{{- end }}

{{- define "tenure.config.base" -}}
{{- $name := include "tenure.fullname" . -}}
# [::] listens on all IPv4 and IPv6 addresses, or on all IPv4 ones if the kernel has no IPv6.
listener "tcp" {
  address         = "[::]:8200"
  cluster_address = "[::]:8201"
  # Serves only health checks, without TLS, because the kubelet's gRPC probes do not support TLS.
  health_address  = "[::]:8202"
  {{- if .Values.global.tlsDisable }}
  tls_disable     = true
  {{- else }}
  tls_cert_file   = "/etc/tenure/tls/tls.crt"
  tls_key_file    = "/etc/tenure/tls/tls.key"
  {{- end }}
}

storage "raft" {
  # Use a subdirectory of the volume. The server creates it and restricts its permissions, which
  # it cannot do for the volume's root directory.
  path = "{{ .Values.server.dataStorage.mountPath }}/data"
  {{- with .Values.server.ha.raft.readConfirmation }}
  read_confirmation = {{ quote . }}
  {{- end }}
  {{- with .Values.server.ha.raft.stateCheck }}
  state_check = {{ quote . }}
  {{- end }}
  {{- with .Values.server.ha.raft.stateCheckInterval }}
  state_check_interval = {{ quote . }}
  {{- end }}
  {{- if include "tenure.ha" . }}
  {{- if .isReadReplica }}
  retry_join_as_non_voter = true
  {{- else }}
  # List every node, including this one. A node that has no cluster yet tries them all.
  {{- end }}
  {{- range until (int (include "tenure.replicas" .)) }}
  retry_join { leader_peer_addr = "{{ $name }}-{{ . }}.{{ $name }}-internal:8201" }
  {{- end }}
  {{- end }}
}

# Metrics contain no secrets and are served without TLS. The NetworkPolicy restricts access.
telemetry {
  prometheus_address = "[::]:9200"
}
{{- if include "tenure.discovery" . }}

service_registration "kubernetes" {}
{{- end }}

cluster_name = {{ quote $name }}
log_level    = {{ .Values.server.logLevel | default "info" | quote }}
log_format   = {{ .Values.server.logFormat | default "json" | quote }}
{{- end }}

{{- define "tenure.config.selfInit" -}}
{{- $name := include "tenure.fullname" . }}
{{- $recovery := .Values.server.selfInit.recoveryKeys -}}
# The founder waits until every retry_join node is empty. TENURE_K8S_CLAIM names the claim.
self_init {
  founder = "{{ $name }}-0"
  directory = "/etc/tenure/apply"
  {{- if .Values.server.apply.secrets }}
  allow_files = ["/etc/tenure/secrets"]
  {{- end }}
  {{- if $recovery.waive }}
  waive_recovery_keys = true
  {{- else }}
  {{- $files := list }}
  {{- range $holder, $_ := $recovery.pgpKeys }}{{ $files = append $files (print "/etc/tenure/pgp-keys/" $holder) }}{{ end }}
  recovery_pgp_keys = {{ toJson $files }}
  recovery_threshold = {{ int $recovery.threshold }}
  {{- end }}
}
{{- end }}

{{/* The configuration without comments, for the templates that inspect it. */}}
{{- define "tenure.config.settings" -}}
{{ regexReplaceAll `(?ms)^\s*(/\*.*?\*/|(#|//)[^\n]*)` (include "tenure.config" .) "" }}
{{- end }}

{{/* Ignores the generated retry_join lines, so that scaling restarts no pod. */}}
{{- define "tenure.config.checksum" -}}
{{ regexReplaceAll `\s*retry_join \{ leader_peer_addr = "[^"]*" \}` (include "tenure.config.settings" .) "" | sha256sum }}
{{- end }}

{{/* Whether pods unseal themselves. A disabled seal means a migration, which needs key holders. */}}
{{- define "tenure.autoUnseal" -}}
{{- $config := include "tenure.config.settings" . -}}
{{- $seals := regexReplaceAll `seal\s+"shamir"` $config "" -}}
{{- if and (regexMatch `(?m)^\s*seal\s+"` $seals) (not (regexMatch `\bdisabled\s*=\s*"?true` $config)) }}true{{ end -}}
{{- end }}

{{/* Whether a seal provider is configured, in a stanza or a variable. Unlike above, a disabled one counts. */}}
{{- define "tenure.hasSealProvider" -}}
{{- $seals := regexReplaceAll `seal\s+"shamir"` (include "tenure.config.settings" .) "" -}}
{{- if or (regexMatch `(?m)^\s*seal\s+"` $seals) (has "SEAL_TYPE" (include "tenure.variableNames" . | fromJsonArray)) }}true{{ end -}}
{{- end }}

{{/*
Whether the nodes record the claim. By default, every cluster that could later enable
self-initialization does, unless its values avoid all RBAC resources.
*/}}
{{- define "tenure.claim" -}}
{{- $server := .Values.server }}{{ $own := toString $server.claim.enabled -}}
{{- $hasRbac := or $server.authDelegator.enabled (include "tenure.discovery" .) -}}
{{- $default := or $server.selfInit.enabled (and $hasRbac (include "tenure.hasSealProvider" .)) -}}
{{- if or (eq $own "true") (and (eq $own "-") $default) }}{{ include "tenure.server.enabled" . }}{{ end -}}
{{- end }}

{{- define "tenure.updateStrategy" -}}
{{ .Values.server.updateStrategyType | default (include "tenure.autoUnseal" . | empty | ternary "OnDelete" "RollingUpdate") }}
{{- end }}
