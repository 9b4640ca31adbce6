{{/*
Names and modes. Templates that answer a question return "true" or nothing.
*/}}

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

{{- define "tenure.ui" -}}
{{- $own := toString .Values.ui.enabled -}}
{{- if or (eq $own "true") (and (eq $own "-") .Values.global.enabled) }}{{ include "tenure.server.enabled" . }}{{ end -}}
{{- end }}

{{- define "tenure.scheme" -}}
{{ ternary "http" "https" .Values.global.tlsDisable }}
{{- end }}

{{/* The URL of the client Service. */}}
{{- define "tenure.address" -}}
{{ include "tenure.scheme" . }}://{{ include "tenure.fullname" . }}.{{ .Release.Namespace }}.svc:{{ int .Values.server.service.port }}
{{- end }}

{{/* The service account annotations that select a cloud identity, as JSON. */}}
{{- define "tenure.workloadIdentity" -}}
{{- $identity := .Values.server.workloadIdentity }}{{ $annotations := dict }}
{{- range $key, $value := dict
  "eks.amazonaws.com/role-arn" $identity.aws.roleArn
  "iam.gke.io/gcp-service-account" $identity.gcp.serviceAccount
  "azure.workload.identity/client-id" $identity.azure.clientId
  "azure.workload.identity/tenant-id" $identity.azure.tenantId }}
  {{- if $value }}{{ $_ := set $annotations $key $value }}{{ end }}
{{- end }}
{{- toJson $annotations }}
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
Renders a string value as a template. vault-helm's name templates are translated and not defined,
because a parent chart that also includes vault-helm shares its definitions. Takes (list $ STRING).
*/}}
{{- define "tenure.tpl" -}}
{{- $text := regexReplaceAll `(template|include)\s+"(vault|openbao)\.(full)?name"` (last .) `${1} "tenure.fullname"` -}}
{{ tpl $text (first .) | trim }}
{{- end }}

{{/*
Fields at the given indentation, without those that are empty. A string is rendered as a template
that yields YAML. Takes (list $ INDENTATION (dict KEY VALUE...)).
*/}}
{{- define "tenure.fields" -}}
{{- range $key, $value := last . }}
{{- if $value }}
{{- $yaml := kindIs "string" $value | ternary $value (toYaml $value) }}
{{- if kindIs "string" $value }}{{ $yaml = include "tenure.tpl" (list (first $) $value) }}{{ end }}
{{- printf "%s:%s" $key (nindent 2 $yaml) | nindent (index $ 1) }}
{{- end }}
{{- end }}
{{- end }}

{{/*
A pod's labels. `component` is vault-helm's label, which affinity rules select. It is in no selector,
because those are immutable. Takes (list $ NAME COMPONENT VALUES).
*/}}
{{- define "tenure.podLabels" -}}
app.kubernetes.io/name: {{ index . 1 }}
app.kubernetes.io/instance: {{ quote (first .).Release.Name }}
{{ mergeOverwrite (dict "component" (index . 2)) ((last .).extraLabels | default dict) | toYaml }}
{{- end }}

{{/* The value of a Kubernetes quantity, such as 512Mi or 250m. */}}
{{- define "tenure.quantity" -}}
{{- $units := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := regexFind `[A-Za-z]*$` (toString .) }}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit | default 1) }}
{{- end }}

{{/*
A container's resources. The default memory limit rises to a higher request.
Takes (list $ KEY VALUES DEFAULT_MEMORY_LIMIT), where KEY is the name of VALUES.
*/}}
{{- define "tenure.resources" -}}
{{- $key := index . 1 }}{{ $resources := (index . 2).resources | default dict | deepCopy }}
{{- range $name, $limit := $resources.limits }}
  {{- $request := get ($resources.requests | default dict) $name }}
  {{- if and $limit $request (gt (include "tenure.quantity" $request | float64) (include "tenure.quantity" $limit | float64)) }}
    {{- if ne (print $name "=" $limit) (print "memory=" (last $)) }}
      {{- fail (printf "%s.resources.requests.%s (%v) is above the limit (%v): set both" $key $name $request $limit) }}
    {{- end }}
    {{- $_ := set $resources.limits $name $request }}
  {{- end }}
{{- end }}
{{- include "tenure.fields" (list (first .) 10 (dict "resources" $resources)) }}
{{- end }}

{{/* The pod fields that addresses and extra variables can refer to as $(NAME), with vault-helm's names. */}}
{{- define "tenure.podVariables" -}}
POD_NAME: metadata.name
POD_NAMESPACE: metadata.namespace
POD_IP: status.podIP
HOST_IP: status.hostIP
HOSTNAME: metadata.name
VAULT_K8S_POD_NAME: metadata.name
VAULT_K8S_NAMESPACE: metadata.namespace
BAO_K8S_POD_NAME: metadata.name
BAO_K8S_NAMESPACE: metadata.namespace
{{- end }}

{{- define "tenure.serviceMonitor" -}}
{{- if or .Values.global.serverTelemetry.prometheusOperator .Values.serverTelemetry.serviceMonitor.enabled }}true{{ end -}}
{{- end }}

{{/* Fields that all pods share. Takes (list $ VALUES SECURITY_CONTEXT). */}}
{{- define "tenure.podFields" -}}
{{- $root := first . }}{{ $values := index . 1 -}}
# Otherwise Kubernetes injects variables named after services, such as TENURE_PORT.
enableServiceLinks: false
{{- if (last .).pod }}
{{- include "tenure.fields" (list $root 0 (dict "securityContext" (last .).pod)) }}
{{- else }}
securityContext:
  runAsNonRoot: true
  {{- if not $root.Values.global.openshift }}
  runAsUser: 65532
  runAsGroup: 65532
  # This group owns the volumes, which gives the user access to them.
  fsGroup: 65532
  # Avoid changing the ownership of every file at each start.
  fsGroupChangePolicy: OnRootMismatch
  {{- end }}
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
