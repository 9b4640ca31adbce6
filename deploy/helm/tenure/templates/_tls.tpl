{{/* Where the server's certificate comes from, or nothing if it needs none. */}}
{{- define "tenure.tls.source" -}}
{{- if and (include "tenure.server.enabled" .) (not .Values.global.tlsDisable) }}{{ .Values.tls.source }}{{ end -}}
{{- end }}

{{- define "tenure.tls.secret" -}}
{{ .Values.tls.secretName | default (printf "%s-tls" (include "tenure.fullname" .)) }}
{{- end }}

{{/* Where the injector's certificate comes from, or nothing if it is disabled. */}}
{{- define "tenure.injector.tls.source" -}}
{{- if not (include "tenure.injector.enabled" .) }}
{{- else if .Values.injector.certs.secretName }}secret
{{- else if eq .Values.tls.source "cert-manager" }}cert-manager
{{- else }}generated
{{- end }}
{{- end }}

{{- define "tenure.injector.tls.secret" -}}
{{ .Values.injector.certs.secretName | default (printf "%s-tls" (include "tenure.injector.name" .)) }}
{{- end }}

{{/* The certificates that come from one source, as JSON. Takes (list $ SOURCE). */}}
{{- define "tenure.tls.certificates" -}}
{{- $root := first . }}{{ $namespace := $root.Release.Namespace }}{{ $all := list -}}
{{- if eq (include "tenure.tls.source" $root) (last .) }}
  {{- $name := include "tenure.fullname" $root }}
  {{- $names := list "localhost" }}
  {{- $services := list $name (print $name "-active") (print $name "-standby") (print "*." $name "-internal") }}
  {{- if include "tenure.ui" $root }}{{ $services = append $services (print $name "-ui") }}{{ end }}
  {{- if include "tenure.readReplicas" $root }}
    {{- $replicas := include "tenure.readReplicas.name" $root }}
    {{- $services = concat $services (list $replicas (print "*." $replicas "-internal")) }}
  {{- end }}
  {{- range $services }}
    {{- $names = concat $names (list . (print . "." $namespace) (print . "." $namespace ".svc") (print . "." $namespace ".svc.cluster.local")) }}
  {{- end }}
  {{- with $root.Values.server.route }}
    {{- if and .enabled (not (has .host $root.Values.tls.extraDnsNames)) }}{{ $names = append $names .host }}{{ end }}
  {{- end }}
  {{- $all = append $all (dict "name" $name "secret" (include "tenure.tls.secret" $root)
        "dnsNames" (concat $names $root.Values.tls.extraDnsNames)
        "ipAddresses" (prepend $root.Values.tls.extraIpAddresses "127.0.0.1")) }}
{{- end }}
{{- if eq (include "tenure.injector.tls.source" $root) (last .) }}
  {{- $name := include "tenure.injector.name" $root }}
  {{- $all = append $all (dict "name" $name "secret" (include "tenure.injector.tls.secret" $root)
        "dnsNames" (list (print $name "." $namespace ".svc")) "ipAddresses" list) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/*
The generated CAs, as JSON: `keys` is the data of their Secret, and `bundle` is their certificates
as PEM. Existing CAs are read from the cluster. The result is cached in .Release, because
every template must see the same new CA.
*/}}
{{- define "tenure.tls.authorities" -}}
{{- $name := include "tenure.fullname" . }}
{{- $cache := print $name "/authorities" }}
{{- if not (hasKey .Release $cache) }}
  {{- $wanted := .Values.tls.generated.authorities }}
  {{- $existing := lookup "v1" "Secret" .Release.Namespace (print $name "-ca-keys") }}
  {{- $stored := $existing.data | default dict }}
  {{- with dig "metadata" "annotations" "tenure.dev/signer" "" $existing }}
    {{- if not (has . $wanted) }}
      {{- fail (printf "tls.generated.authorities must include %s, which signed the certificates in use. To retire it, first move it to the end of the list" .) }}
    {{- end }}
    {{- if not (hasKey $stored (print (first $wanted) ".crt")) }}
      {{- fail (printf "tls.generated.authorities cannot start with the new CA %s, because no client trusts it yet. First add it to the end of the list" (first $wanted)) }}
    {{- end }}
  {{- end }}
  {{- $keys := dict }}{{ $bundle := "" }}
  {{- range sortAlpha (deepCopy $wanted) }}
    {{- $crt := get $stored (print . ".crt") }}{{ $key := get $stored (print . ".key") }}
    {{- if not $crt }}
      {{- $ca := genCA (print $name " " .) 3650 }}
      {{- $crt = b64enc $ca.Cert }}{{ $key = b64enc $ca.Key }}
    {{- end }}
    {{- $_ := set $keys (print . ".crt") $crt }}{{ $_ = set $keys (print . ".key") $key }}
    {{- $bundle = print $bundle (b64dec $crt) }}
  {{- end }}
  {{- $_ := set .Release $cache (dict "keys" $keys "bundle" $bundle) }}
{{- end }}
{{- get .Release $cache | toJson }}
{{- end }}

{{/* The volume with the CA certificates that the server's clients trust, and without its key. */}}
{{- define "tenure.tls.caVolume" -}}
- name: ca
  {{- with .Values.tls.caConfigMap }}
  configMap:
    name: {{ quote . }}
  {{- else }}
  secret:
    secretName: {{ include "tenure.tls.secret" . }}
  {{- end }}
    items:
      - key: ca.crt
        path: ca.crt
{{- end }}
