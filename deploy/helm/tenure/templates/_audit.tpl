{{/* The stanzas of server.audit.devices. */}}
{{- define "tenure.config.auditDevices" -}}
{{- range $name, $device := .Values.server.audit.devices }}

audit {{ quote $device.type }} {{ quote $name }} {
  {{- with $device.description }}
  description = {{ toRawJson . }}
  {{- end }}
  options {
    {{- range $key, $value := $device.options }}
    {{- /* The server takes its headers as a string of JSON. */}}
    {{ $key }} = {{ kindIs "map" $value | ternary (toRawJson $value) $value | toRawJson }}
    {{- end }}
  }
}
{{- end }}
{{- end }}

{{- define "tenure.validate.audit" -}}
{{- $audit := .Values.server.audit }}
{{- $foreignOptions := dict
  "socket" (list "uri" "headers" "batch" "facility" "tag" "framing")
  "syslog" (list "uri" "headers" "batch")
  "http" (list "address" "socket_type" "tls" "facility" "tag" "framing") }}
{{- range $name, $device := $audit.devices }}
  {{- if not $audit.enabled }}
    {{- fail "server.audit.devices needs server.audit.enabled, whose local device keeps Tenure serving while a collector is down" }}
  {{- end }}
  {{- if eq $name "file" }}
    {{- fail "server.audit.devices.file needs another name: the local device is called file" }}
  {{- end }}
  {{- if and $device.options.prefix (not (contains "allow_audit_log_prefixing" (toJson $.Values.server))) }}
    {{- fail (printf "server.audit.devices.%s.options.prefix needs allow_audit_log_prefixing = true in server.extraConfig" $name) }}
  {{- end }}

  {{- /* A pod has no /dev/log, so syslog needs an address too. */}}
  {{- $target := eq $device.type "http" | ternary "uri" "address" }}
  {{- if not (get $device.options $target) }}
    {{- fail (printf "server.audit.devices.%s needs options.%s" $name $target) }}
  {{- end }}
  {{- range get $foreignOptions $device.type }}
    {{- if hasKey $device.options . }}
      {{- fail (printf "server.audit.devices.%s.options.%s does not apply to type %s" $name . $device.type) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
