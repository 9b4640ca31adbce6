{{/* Checks for values that would render, but not have the effect that they have in vault-helm. */}}

{{/* Whether a label selector matches. Takes (list SELECTOR LABELS). */}}
{{- define "tenure.selects" -}}
{{- $selector := first . }}{{ $labels := last . }}{{ $matches := kindIs "map" $selector }}
{{- if $matches }}
  {{- range $key, $value := $selector.matchLabels }}
    {{- $matches = and $matches (hasKey $labels $key) (eq (get $labels $key) (toString $value)) }}
  {{- end }}
  {{- range $selector.matchExpressions }}
    {{- $exists := hasKey $labels .key }}
    {{- $in := and $exists (has (get $labels .key) (.values | default list)) }}
    {{- $matches = and $matches (get (dict "In" $in "NotIn" (not $in) "Exists" $exists "DoesNotExist" (not $exists)) .operator) }}
  {{- end }}
{{- end }}
{{- if $matches }}true{{ end -}}
{{- end }}

{{/*
How a term or constraint relates to the pods: "selects", "misses" if it seems to be meant for them, or
"other" if it is about another application. Takes (list $ RULE LABELS REPLICAS).
*/}}
{{- define "tenure.ruleTarget" -}}
{{- $root := first . }}{{ $rule := index . 1 }}{{ $labels := index . 2 }}{{ $selects := false }}
{{- $name := get $labels "app.kubernetes.io/name" | toString }}
{{- range until (last .) }}
  {{- /* The labels that Kubernetes adds. */}}
  {{- $all := dict "statefulset.kubernetes.io/pod-name" (print $name "-" .) "apps.kubernetes.io/pod-index" (toString .) "controller-revision-hash" "" "pod-template-hash" "" }}
  {{- $selects = or $selects (include "tenure.selects" (list $rule.labelSelector (merge $all $labels))) }}
{{- end }}
{{- $inNamespace := or (not $rule.namespaces) (hasKey $rule "namespaceSelector") (has $root.Release.Namespace $rule.namespaces) }}
{{- $ownNames := printf `"(vault|openbao|tenure|%s|%s)(-agent-injector)?"` (regexQuoteMeta $name) (regexQuoteMeta $root.Release.Name) }}
{{- $selector := toJson $rule.labelSelector }}
{{- $sameComponent := eq (hasSuffix "-agent-injector" $name) (contains `-agent-injector"` $selector) }}
{{- $otherComponent := and (not $sameComponent) (regexMatch (printf `"%s(-agent-injector)?"` (regexQuoteMeta (trimSuffix "-agent-injector" $name))) $selector) (contains "app.kubernetes.io/name" $selector) }}
{{- if and $selects $inNamespace }}selects
{{- else if $otherComponent }}other
{{- else if or $selects (not $rule.labelSelector) (regexMatch $ownNames $selector) }}misses
{{- else }}other
{{- end }}
{{- end }}

{{/*
The ruleTarget of each of the pods' rules, as JSON with the keys terms and constraints. The key spreads
says whether any rule separates the pods. Takes (list $ NAME COMPONENT VALUES KEY REPLICAS).
*/}}
{{- define "tenure.spreading" -}}
{{- $root := first . }}{{ $replicas := last . }}
{{- $labels := include "tenure.podLabels" (slice . 0 4) | fromYaml }}
{{- $fields := include "tenure.fields" (list $root 0 (pick (index . 3) "affinity" "topologySpreadConstraints")) | fromYaml }}
{{- $anti := ($fields.affinity).podAntiAffinity | default dict }}
{{- $rules := $anti.requiredDuringSchedulingIgnoredDuringExecution | default list }}
{{- range $anti.preferredDuringSchedulingIgnoredDuringExecution }}
  {{- $rules = append $rules .podAffinityTerm }}
{{- end }}
{{- $terms := list }}{{ $constraints := list }}
{{- range $rules }}
  {{- $terms = append $terms (include "tenure.ruleTarget" (list $root . $labels $replicas)) }}
{{- end }}
{{- $spreads := has "selects" $terms }}
{{- range $fields.topologySpreadConstraints }}
  {{- $target := include "tenure.ruleTarget" (list $root . $labels $replicas) }}
  {{- $constraints = append $constraints $target }}
  {{- $separates := or (eq (toString .whenUnsatisfiable) "DoNotSchedule") (eq (toString .topologyKey) "kubernetes.io/hostname") }}
  {{- $spreads = or $spreads (and $separates (eq $target "selects")) }}
{{- end }}
{{- dict "terms" $terms "constraints" $constraints "spreads" $spreads | toJson }}
{{- end }}

{{/* Takes (list $ NAME COMPONENT VALUES KEY REPLICAS), where KEY is the name of VALUES. */}}
{{- define "tenure.validate.pods" -}}
{{- $values := index . 3 }}{{ $key := index . 4 }}
{{- if regexMatch `(^|/)(hashicorp/vault|openbao/openbao)(-k8s|-enterprise|-ubi)?$` $values.image.repository }}
  {{- fail (printf "%s.image.repository must name an image of Tenure, not %s" $key $values.image.repository) }}
{{- end }}
{{- $labels := include "tenure.podLabels" (slice . 0 4) | fromYaml }}
{{- if ne (get $labels "app.kubernetes.io/name" | toString) (index . 1) }}
  {{- fail (printf "%s.extraLabels cannot change app.kubernetes.io/name, which selects the pods: set fullnameOverride" $key) }}
{{- end }}
{{- if gt (last .) 1 }}
  {{- $rules := include "tenure.spreading" . | fromJson }}
  {{- if and (not $rules.spreads) (has "misses" $rules.terms) }}
    {{- fail (printf "no podAntiAffinity term of %s.affinity selects the pods, so all of them could run on one machine. Their labels are %s" $key (toJson $labels)) }}
  {{- end }}
  {{- if and (not (has "selects" $rules.constraints)) (has "misses" $rules.constraints) }}
    {{- fail (printf "no labelSelector of %s.topologySpreadConstraints selects the pods. Their labels are %s" $key (toJson $labels)) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Checks the server's addresses and extra variables. */}}
{{- define "tenure.validate.environment" -}}
{{- $server := .Values.server }}
{{- $known := include "tenure.podVariables" . | fromYaml }}
{{- range $key, $address := pick $server.ha "apiAddr" "clusterAddr" }}
  {{- range regexFindAll `\$\([^)]*\)|\$\{?\w+\}?` (toString $address) -1 }}
    {{- if not (hasKey $known (trimPrefix "$(" . | trimSuffix ")")) }}
      {{- fail (printf "server.ha.%s refers to %s, but only $(%s) are expanded" $key . (keys $known | sortAlpha | join "), $(")) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The chart's TENURE_ variables take precedence over the same name with another prefix. */}}
{{- $instead := dict "API_ADDR" "set server.ha.apiAddr" "CLUSTER_ADDR" "set server.ha.clusterAddr" "RAFT_NODE_ID" "nodes are named after their pods" }}
{{- if include "tenure.discovery" . }}
  {{- $_ := set $instead "K8S_POD_NAME" "remove it" }}{{ $_ = set $instead "K8S_NAMESPACE" "remove it" }}
{{- end }}
{{- if or $server.ha.raft.config $server.standalone.config }}
  {{- if $server.logLevel }}{{ $_ := set $instead "LOG_LEVEL" "set server.logLevel" }}{{ end }}
  {{- if $server.logFormat }}{{ $_ := set $instead "LOG_FORMAT" "set server.logFormat" }}{{ end }}
{{- end }}
{{- $variables := deepCopy ($server.extraEnvironmentVars | default dict) }}
{{- range $server.extraSecretEnvironmentVars }}{{ $_ := set $variables .envName "from a Secret" }}{{ end }}
{{- /* A transit seal reads the client variables. */}}
{{- if not (regexMatch `seal\s+"transit"|_SEAL_TYPE":"transit"` (print (include "tenure.config.settings" .) (toJson $variables))) }}
  {{- $_ := set $instead "ADDR" "the CLI in a pod connects to that pod" }}
  {{- if include "tenure.tls.source" . }}
    {{- $_ = set $instead "CACERT" "to use your own CA, set tls.source=secret and tls.secretName" }}
  {{- end }}
{{- end }}
{{- $same := dict "ADDR" (printf "%s://127.0.0.1:8200" (include "tenure.scheme" .)) "CACERT" "/etc/tenure/tls/ca.crt" }}
{{- range $variable, $value := $variables }}
  {{- $name := regexReplaceAll `^(VAULT|BAO)_` $variable "" }}
  {{- if and $value (ne $name $variable) (hasKey $instead $name) (ne (toString $value) (get $same $name)) }}
    {{- fail (printf "the server's variable %s would have no effect, because the chart sets TENURE_%s: %s" $variable $name (get $instead $name)) }}
  {{- end }}
  {{- if and $value (regexMatch `^(TENURE|VAULT|BAO)_RAFT_PATH$` $variable) (not (hasPrefix (print $server.dataStorage.mountPath "/") (toString $value))) }}
    {{- fail (printf "the server's variable %s must name a directory below server.dataStorage.mountPath" $variable) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The directories at which the server mounts the Secret of its certificate, as JSON. */}}
{{- define "tenure.tls.directories" -}}
{{- $server := .Values.server }}{{ $secret := include "tenure.tls.secret" . }}{{ $all := list "/etc/tenure/tls" }}
{{- range $server.extraVolumes }}
  {{- if and (eq .type "secret") (eq .name $secret) }}
    {{- $all = append $all (printf "%s/%s" (.path | default "/vault/userconfig") .name | clean) }}
  {{- end }}
{{- end }}
{{- range $volume := $server.volumes }}
  {{- range $server.volumeMounts }}
    {{- if and (eq .name $volume.name) (eq (dig "secret" "secretName" "" $volume) $secret) }}
      {{- $all = append $all (clean .mountPath) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Checks that the configuration fits the pod. */}}
{{- define "tenure.validate.config" -}}
{{- $server := .Values.server }}
{{- $config := include "tenure.config.settings" . }}
{{- /* The pod's variables override the first three keys, so a placeholder there does no harm. */}}
{{- $used := regexReplaceAll `\b(node_id|api_addr|cluster_addr)\s*=\s*"[^"]*"|env://\w+` $config "" }}
{{- with regexFind `\b(HOST_IP|POD_IP|HOSTNAME|API_ADDR|TRANSIT_ADDR|RAFT_ADDR)\b` $used }}
  {{- fail (printf "the server's configuration contains %s, which vault-helm replaces but this chart does not: write the value, or [::] for a listener" .) }}
{{- end }}

{{- if or $server.ha.raft.config $server.standalone.config }}
  {{- $key := include "tenure.ha" . | empty | ternary "server.standalone.config" "server.ha.raft.config" }}
  {{- range list "readConfirmation" "stateCheck" "stateCheckInterval" }}
    {{- if get $server.ha.raft . }}
      {{- fail (printf "server.ha.raft.%s has no effect with %s: set %s in its storage stanza" . $key (snakecase .)) }}
    {{- end }}
  {{- end }}
  {{- /* Nothing outside the pod reaches a loopback address. */}}
  {{- $reachable := regexReplaceAll `"(127\.[\d.]+|localhost|\[::1\]):\d+"` $config `"loopback"` }}
  {{- if not (regexMatch `health_address\s*=\s*"[^"]*:8202"` $reachable) }}
    {{- fail (printf `%s must set health_address = "[::]:8202" in its listener, for the probes. To add to the generated configuration, use server.extraConfig instead` $key) }}
  {{- end }}
  {{- $listener := "" }}
  {{- range regexSplit `\blistener\s+"` $reachable -1 }}
    {{- if regexMatch `\baddress\s*=\s*"[^"/]*:8200"` . }}{{ $listener = . }}{{ end }}
  {{- end }}
  {{- if not $listener }}
    {{- fail (printf `%s must have a listener with address = "[::]:8200", for the Services` $key) }}
  {{- end }}
  {{- with regexFind `\bcluster_address\s*=\s*"[^"]*"` $reachable }}
    {{- if and (include "tenure.ha" $) (not (hasSuffix `:8201"` .)) }}
      {{- fail (printf `%s must set cluster_address = "[::]:8201", for the other nodes` $key) }}
    {{- end }}
  {{- end }}
  {{- if and (include "tenure.serviceMonitor" .) (not (regexMatch `prometheus_address\s*=\s*"[^"]+:9200"` $reachable)) }}
    {{- fail (printf `%s must contain telemetry { prometheus_address = "[::]:9200" }, which the ServiceMonitor scrapes` $key) }}
  {{- end }}
  {{- if not (regexMatch (printf `\bpath\s*=\s*"%s/[^"]` (regexQuoteMeta $server.dataStorage.mountPath)) $config) }}
    {{- fail (printf "%s must set the storage path to a directory below server.dataStorage.mountPath, such as %s/data" $key $server.dataStorage.mountPath) }}
  {{- end }}
  {{- if ne .Values.global.tlsDisable (regexMatch `tls_disable\s*=\s*"?(1|true)` $listener) }}
    {{- fail (printf "tls_disable in %s must agree with global.tlsDisable" $key) }}
  {{- end }}
  {{- range empty .Values.global.tlsDisable | ternary (list "tls_cert_file" "tls_key_file") list }}
    {{- $file := regexFind (print . `\s*=\s*"[^"]*`) $listener | splitList `"` | last }}
    {{- if not (has (dir $file) (include "tenure.tls.directories" $ | fromJsonArray)) }}
      {{- fail (printf "%s in %s must name a file in /etc/tenure/tls, because the CLI and injected agents trust only the CA of that Secret. To use your own certificate, set tls.source=secret and tls.secretName" . $key) }}
    {{- end }}
  {{- end }}
  {{- if and (include "tenure.discovery" .) (not (contains "service_registration" $config)) }}
    {{- fail (printf `%s must contain service_registration "kubernetes" {} unless server.serviceAccount.serviceDiscovery.enabled is false` $key) }}
  {{- end }}
{{- end }}
{{- end }}
