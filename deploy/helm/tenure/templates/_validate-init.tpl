{{/* Checks for the seal, self-initialization and the configuration files. */}}

{{/* The names of the server's extra variables, without the prefix TENURE_, VAULT_ or BAO_, as JSON. */}}
{{- define "tenure.variableNames" -}}
{{- $names := keys (.Values.server.extraEnvironmentVars | default dict) }}
{{- range .Values.server.extraSecretEnvironmentVars }}{{ $names = append $names .envName }}{{ end }}
{{- regexReplaceAll `"(TENURE|VAULT|BAO)_` (toJson $names) `"` }}
{{- end }}

{{- define "tenure.validate.seal" -}}
{{- $server := .Values.server }}
{{- /* The keys that each seal requires, and the variable that can replace each. */}}
{{- $required := dict
  "awskms" (dict "kms_key_id" "AWSKMS_SEAL_KEY_ID")
  "gcpckms" (dict "project" "GOOGLE_PROJECT" "region" "GOOGLE_REGION" "key_ring" "GCPCKMS_SEAL_KEY_RING" "crypto_key" "GCPCKMS_SEAL_CRYPTO_KEY")
  "azurekeyvault" (dict "vault_name" "AZUREKEYVAULT_VAULT_NAME" "key_name" "AZUREKEYVAULT_KEY_NAME") }}
{{- $variables := include "tenure.variableNames" . | fromJsonArray }}
{{- range $type, $settings := $server.seal }}
  {{- range $key, $variable := get $required $type }}
    {{- if not (or (hasKey $settings $key) (has $variable $variables)) }}
      {{- fail (printf "server.seal.%s needs %s" $type $key) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $config := include "tenure.config.settings" . }}
{{- $enabled := sub (len (regexFindAll `(?m)^\s*seal\s+"` $config -1)) (len (regexFindAll `\bdisabled\s*=\s*"?true` $config -1)) }}
{{- if and $server.seal (gt $enabled 1) }}
  {{- fail "server.seal and the server's configuration enable more than one seal. To migrate, set `disabled: true` on the old one" }}
{{- end }}

{{- $azure := $server.workloadIdentity.azure }}
{{- if and $azure.tenantId (not $azure.clientId) }}
  {{- fail "server.workloadIdentity.azure.tenantId needs server.workloadIdentity.azure.clientId" }}
{{- end }}
{{- if and (include "tenure.workloadIdentity" . | fromJson) (not $server.serviceAccount.create) }}
  {{- fail "server.workloadIdentity needs server.serviceAccount.create. Annotate your own service account instead, and for Azure set the label azure.workload.identity/use in server.extraLabels" }}
{{- end }}
{{- end }}

{{- define "tenure.validate.selfInit" -}}
{{- $server := .Values.server }}
{{- $recovery := $server.selfInit.recoveryKeys }}
{{- if $server.selfInit.enabled }}
  {{- $config := include "tenure.config.settings" . }}
  {{- if not (include "tenure.claim" .) }}
    {{- fail "server.selfInit needs server.claim.enabled, which keeps empty nodes from founding a second cluster" }}
  {{- end }}
  {{- if not (include "tenure.hasSealProvider" .) }}
    {{- fail "server.selfInit needs auto-unseal: set server.seal, or add a seal stanza to server.extraConfig" }}
  {{- end }}
  {{- if gt (len (regexFindAll `(?m)^\s*self_init\s*\{` $config -1)) 1 }}
    {{- fail "server.selfInit generates the self_init stanza: remove yours from the server's configuration" }}
  {{- end }}
  {{- $replicas := include "tenure.replicas" . | int }}
  {{- if and (gt $replicas 1) (lt (len (regexFindAll `\bleader_(api|peer)_addr\b` $config -1)) $replicas) }}
    {{- fail "server.selfInit needs a retry_join stanza for every pod in server.ha.raft.config, because the founder checks that each is empty" }}
  {{- end }}
  {{- if not (or (include "tenure.apply.job" .) $server.apply.files (regexMatch `(?m)^\s*initialize\s+"` $config)) }}
    {{- fail "server.selfInit needs server.apply.files or server.apply.job.enabled: otherwise nobody could log in to the new cluster" }}
  {{- end }}
  {{- /* An installation with no ready pod and no record in the claim may have lost its volumes. */}}
  {{- $name := include "tenure.fullname" . }}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
    {{- $installed := lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-config") | dig "data" "tenure.hcl" "" }}
    {{- $claim := lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-claim") }}
    {{- if not (or (.status).readyReplicas $claim.data (contains "self_init" $installed)) }}
      {{- fail "server.selfInit cannot be added while no pod is ready, because it could found a second cluster. Bring the cluster back first. If there never was one, uninstall the release and install it again" }}
    {{- end }}
  {{- end }}
  {{- if $recovery.waive }}
    {{- if or $recovery.pgpKeys $recovery.threshold }}
      {{- fail "server.selfInit.recoveryKeys.waive cannot be combined with pgpKeys or threshold" }}
    {{- end }}
  {{- else if not $recovery.pgpKeys }}
    {{- fail "server.selfInit needs server.selfInit.recoveryKeys.pgpKeys, or recoveryKeys.waive=true to create no recovery keys" }}
  {{- else }}
    {{- $shares := len $recovery.pgpKeys }}{{ $lowest := min 2 $shares }}
    {{- if or (lt (int64 $recovery.threshold) $lowest) (gt (int $recovery.threshold) $shares) }}
      {{- fail (printf "server.selfInit.recoveryKeys.threshold must be from %d to %d, the number of pgpKeys" $lowest $shares) }}
    {{- end }}
  {{- end }}
{{- else if or $recovery.pgpKeys $recovery.threshold $recovery.waive }}
  {{- fail "server.selfInit.recoveryKeys needs server.selfInit.enabled" }}
{{- end }}
{{- range $holder, $key := $recovery.pgpKeys }}
  {{- if not (regexMatch `^[A-Za-z0-9_][\w.-]*$` $holder) }}
    {{- fail (printf "server.selfInit.recoveryKeys.pgpKeys: the name %q may contain only letters, digits, `_`, `-` and `.`" $holder) }}
  {{- end }}
  {{- if not (or (contains "-----BEGIN PGP PUBLIC KEY BLOCK-----" $key) (regexMatch `^[A-Za-z0-9+/=\s]{64,}$` $key)) }}
    {{- fail (printf "server.selfInit.recoveryKeys.pgpKeys.%s must be a PGP public key, ASCII-armored or in base64" $holder) }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "tenure.validate.apply" -}}
{{- $server := .Values.server }}{{ $apply := $server.apply }}{{ $job := $apply.job }}
{{- range $file, $content := $apply.files }}
  {{- if not (regexMatch `^[A-Za-z0-9_][\w.-]*\.(hcl|json)$` $file) }}
    {{- fail (printf "server.apply.files: the name %q must end in .hcl or .json, and contain only letters, digits, `_`, `-` and `.`. With --set-file, escape the dot: main\\.hcl" $file) }}
  {{- end }}
  {{- if eq $file "helm-chart.hcl" }}
    {{- fail "server.apply.files: the name helm-chart.hcl is reserved for the chart's own file" }}
  {{- end }}
  {{- if and (hasSuffix ".hcl" $file) (not (kindIs "string" $content)) }}
    {{- fail (printf "server.apply.files: %s must be a string. Only a .json file can be written as YAML" $file) }}
  {{- end }}
{{- end }}
{{- if include "tenure.apply.job" . }}
  {{- range $key := list "service" "authDelegator" }}
    {{- if not (get $server $key).enabled }}
      {{- fail (printf "server.apply.job needs server.%s.enabled, to log in" $key) }}
    {{- end }}
  {{- end }}
  {{- if $server.service.publishNotReadyAddresses }}
    {{- fail "server.apply.job cannot be combined with server.service.publishNotReadyAddresses, which would send it to nodes that cannot serve it" }}
  {{- end }}
  {{- if eq (include "tenure.serviceAccount" .) (include "tenure.apply.name" .) }}
    {{- fail (printf "server.serviceAccount.name cannot be %s, which is the account of server.apply.job" (include "tenure.apply.name" .)) }}
  {{- end }}
  {{- if hasKey ($job.extraLabels | default dict) "app.kubernetes.io/name" }}
    {{- fail "server.apply.job.extraLabels cannot change app.kubernetes.io/name, which the NetworkPolicy selects" }}
  {{- end }}
  {{- if and $job.prune (not $apply.files) }}
    {{- fail "server.apply.job.prune without server.apply.files would delete the whole configuration" }}
  {{- end }}
  {{- if and $job.delete (not $job.prune) }}
    {{- fail "server.apply.job.delete needs server.apply.job.prune" }}
  {{- end }}
  {{- if ge (int $job.waitSeconds) (int $job.activeDeadlineSeconds) }}
    {{- fail "server.apply.job.activeDeadlineSeconds must be above waitSeconds" }}
  {{- end }}
{{- else if or $job.prune $job.delete $job.resend }}
  {{- fail "server.apply.job.prune, delete and resend need server.apply.job.enabled" }}
{{- else if and (or $apply.files $apply.secrets) (not $server.selfInit.enabled) }}
  {{- fail "server.apply.files and server.apply.secrets need server.selfInit.enabled or server.apply.job.enabled" }}
{{- end }}
{{- end }}
