{{/* Names and modes. Templates that answer a question return "true" or nothing. */}}

{{- define "tenure.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name -}}
{{- $derived := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- .Values.fullnameOverride | default $derived -}}
{{- end }}

{{- define "tenure.injector.name" -}}
{{ include "tenure.fullname" . }}-agent-injector
{{- end }}

{{/*
The name of a cluster-wide resource. Takes (list $ NAME). It includes the namespace, so that
releases of the same name do not collide, unless the namespace is named after the release.
*/}}
{{- define "tenure.clusterWideName" -}}
{{- $root := first . -}}
{{ last . }}{{ if ne $root.Release.Namespace (include "tenure.fullname" $root) }}-{{ $root.Release.Namespace }}{{ end }}
{{- end }}

{{- define "tenure.serviceAccount" -}}
{{ .Values.server.serviceAccount.name | default (include "tenure.fullname" .) }}
{{- end }}

{{- define "tenure.externalAddr" -}}
{{ .Values.global.externalVaultAddr | default .Values.injector.externalVaultAddr }}
{{- end }}

{{- define "tenure.server.enabled" -}}
{{- $own := toString .Values.server.enabled -}}
{{- if and (not (include "tenure.externalAddr" .)) (or (eq $own "true") (and (eq $own "-") .Values.global.enabled)) }}true{{ end -}}
{{- end }}

{{- define "tenure.injector.enabled" -}}
{{- $own := toString .Values.injector.enabled -}}
{{- if or (eq $own "true") (and (eq $own "-") .Values.global.enabled) }}true{{ end -}}
{{- end }}

{{- define "tenure.ha" -}}
{{- if and (ne (toString .Values.server.ha.enabled) "false") (ne (toString .Values.server.standalone.enabled) "true") }}true{{ end -}}
{{- end }}

{{- define "tenure.replicas" -}}
{{ if include "tenure.ha" . }}{{ int .Values.server.ha.replicas }}{{ else }}1{{ end }}
{{- end }}

{{- define "tenure.discovery" -}}
{{- if and (include "tenure.ha" .) .Values.server.serviceAccount.serviceDiscovery.enabled }}true{{ end -}}
{{- end }}

{{- define "tenure.scheme" -}}
{{ ternary "http" "https" .Values.global.tlsDisable }}
{{- end }}

{{/* The first repository and the first tag that are set. Takes (list $ IMAGE...). */}}
{{- define "tenure.image" -}}
{{- $repository := "" }}{{ $tag := "" -}}
{{- range rest . }}{{ $repository = $repository | default .repository }}{{ $tag = $tag | default .tag }}{{ end -}}
{{ $repository }}:{{ $tag | default (first .).Chart.AppVersion }}
{{- end }}

{{/*
A namespaced resource's name, namespace and labels. Takes (list $ NAME APP). Selectors use only
app.kubernetes.io/name, as those of the plain manifests always have, so that label holds the full
name.
*/}}
{{- define "tenure.metadata" -}}
name: {{ index . 1 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: {{ last . }}
  app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
{{- end }}

{{/*
Fields at the given indentation, without those that are empty. A string is rendered as a template
that yields YAML. Takes (list $ INDENTATION (dict KEY VALUE...)).
*/}}
{{- define "tenure.fields" -}}
{{- range $key, $value := last . }}
{{- if $value }}
{{- $yaml := kindIs "string" $value | ternary $value (toYaml $value) }}
{{- if kindIs "string" $value }}{{ $yaml = tpl $value (first $) | trim }}{{ end }}
{{- printf "%s:%s" $key (nindent 2 $yaml) | nindent (index $ 1) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Pod fields that the server and the injector share. Takes (list $ VALUES SECURITY_CONTEXT). */}}
{{- define "tenure.podFields" -}}
{{- $root := first . }}{{ $values := index . 1 -}}
# Otherwise Kubernetes injects variables named after services, such as TENURE_PORT.
enableServiceLinks: false
{{- if (last .).pod }}
{{- include "tenure.fields" (list $root 0 (dict "securityContext" (last .).pod)) }}
{{- else }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  # This group owns the volumes, which gives the user access to them.
  fsGroup: 65532
  # Avoid changing the ownership of every file at each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}
{{- with $root.Values.global.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
  {{- end }}
{{- end }}
{{- with $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- include "tenure.fields" (list $root 0 (pick $values "affinity" "topologySpreadConstraints" "tolerations" "nodeSelector")) }}
{{- end }}

{{/* Takes (list $ SECURITY_CONTEXT). */}}
{{- define "tenure.containerSecurity" -}}
{{- if (last .).container }}
{{- include "tenure.fields" (list (first .) 0 (dict "securityContext" (last .).container)) | trim }}
{{- else -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop:
      - ALL
{{- end }}
{{- end }}

{{/* A container's environment variables, from a map. Empty strings are left out. */}}
{{- define "tenure.env" -}}
{{- range $name, $value := . }}
{{- if ne (toString $value) "" }}
            - name: {{ $name }}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}
{{- end }}
