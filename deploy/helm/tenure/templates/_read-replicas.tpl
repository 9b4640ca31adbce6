{{/*
Read replicas: non-voting members in a second StatefulSet. Their pods have their own name label, so
no selector of the voters matches them.
*/}}

{{/* The number of read replicas, or nothing if there are none. */}}
{{- define "tenure.readReplicas" -}}
{{- $own := .Values.server.readReplicas }}
{{- if and $own.count (include "tenure.server.enabled" .) }}
  {{- int $own.count }}
{{- end }}
{{- end }}

{{- define "tenure.readReplicas.name" -}}
{{ include "tenure.fullname" . }}-replica
{{- end }}

{{/* The body of a label selector for all nodes, including read replicas. */}}
{{- define "tenure.allNodes" -}}
{{- if include "tenure.readReplicas" . -}}
matchExpressions:
  - key: app.kubernetes.io/name
    operator: In
    values:
      - {{ include "tenure.fullname" . }}
      - {{ include "tenure.readReplicas.name" . }}
{{- else -}}
matchLabels:
  app.kubernetes.io/name: {{ include "tenure.fullname" . }}
{{- end }}
{{- end }}

{{/* .Values.server with the overrides of server.readReplicas, as YAML. */}}
{{- define "tenure.readReplicas.values" -}}
{{- $voters := include "tenure.fullname" . }}{{ $name := include "tenure.readReplicas.name" . }}
{{- $values := deepCopy .Values.server }}{{ $own := $values.readReplicas }}

{{- /* The voters' pod rules select the voters, so only their node affinity carries over. */}}
{{- $affinity := (include "tenure.fields" (list . 0 (pick $values "affinity")) | fromYaml).affinity | default dict }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (include "tenure.allNodes" . | fromYaml) }}
{{- $apart := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- $_ := set $values "affinity" (set (pick $affinity "nodeAffinity") "podAntiAffinity" $apart) }}
{{- $_ = unset $values "topologySpreadConstraints" }}
{{- range $key := list "affinity" "topologySpreadConstraints" "tolerations" "nodeSelector" "priorityClassName" "annotations" }}
  {{- if not (kindIs "invalid" (index $own $key)) }}{{ $_ := set $values $key (get $own $key) }}{{ end }}
{{- end }}

{{- range $section := list "dataStorage" "auditStorage" "persistentVolumeClaimRetentionPolicy" }}
  {{- $merged := get $values $section | default dict }}
  {{- range $key, $value := get $own $section | default dict }}
    {{- if not (kindIs "invalid" $value) }}{{ $_ := set $merged $key $value }}{{ end }}
  {{- end }}
  {{- $_ := set $values $section $merged }}
{{- end }}
{{- $_ = set $values "resources" (mergeOverwrite ($values.resources | default dict) ($own.resources | default dict)) }}
{{- $labels := omit ($values.extraLabels | default dict) "app.kubernetes.io/name" "component" }}
{{- $_ = set $values "extraLabels" (mergeOverwrite $labels ($own.extraLabels | default dict)) }}

{{- /* A pod's DNS name is under the headless Service of its own StatefulSet. */}}
{{- range $key, $address := pick $values.ha "apiAddr" "clusterAddr" }}
  {{- $_ := set $values.ha $key (replace (printf ".%s-internal" $voters) (printf ".%s-internal" $name) ($address | default "")) }}
{{- end }}
{{- /* Only the active node writes snapshots, and the claim may not be mountable where the replicas run. */}}
{{- $_ = set $values.backups "existingClaim" "" }}
{{- toYaml $values }}
{{- end }}

{{- define "tenure.validate.readReplicas" -}}
{{- $server := .Values.server }}{{ $own := $server.readReplicas }}
{{- $name := include "tenure.readReplicas.name" . }}
{{- if not (include "tenure.ha" .) }}
  {{- fail "server.readReplicas needs server.ha.enabled=true. For a single voter, also set server.ha.replicas=1" }}
{{- end }}
{{- if $server.ha.raft.config }}
  {{- fail "server.readReplicas cannot be combined with server.ha.raft.config, because the chart must generate the replicas' storage stanza. Move your settings to server.extraConfig" }}
{{- end }}
{{- /* Kubernetes appends a hash of 11 characters to form a label value, which can have 63. */}}
{{- if gt (len $name) 52 }}
  {{- fail (printf "server.readReplicas needs a name of at most 44 characters, but %s is longer. For a new release, set fullnameOverride" (include "tenure.fullname" .)) }}
{{- end }}
{{- if regexMatch (printf `\bfounder\s*=\s*"%s-\d+"` (regexQuoteMeta $name)) (include "tenure.config.settings" .) }}
  {{- fail (printf "a read replica cannot initialize a cluster: set the founder in self_init to %s-0" (include "tenure.fullname" .)) }}
{{- end }}
{{- if and (not $server.auditStorage.enabled) (compact (values ($own.auditStorage | default dict))) }}
  {{- fail "server.readReplicas.auditStorage needs server.auditStorage.enabled" }}
{{- end }}
{{- if and $own.service.nodePort (eq $own.service.type "ClusterIP") }}
  {{- fail "server.readReplicas.service.nodePort needs server.readReplicas.service.type NodePort or LoadBalancer" }}
{{- end }}
{{- if and $own.service.loadBalancerSourceRanges (ne $own.service.type "LoadBalancer") }}
  {{- fail "server.readReplicas.service.loadBalancerSourceRanges needs server.readReplicas.service.type=LoadBalancer" }}
{{- end }}
{{- /* Replicas may share a machine, so any affinity is valid. */}}
{{- $values := omit (include "tenure.readReplicas.values" . | fromYaml) "affinity" }}
{{- include "tenure.validate.pods" (list . $name "replica" $values "server.readReplicas" (int $own.count)) }}
{{- end }}

{{/* Whether a spread constraint or an anti-affinity term for the voters also selects read replicas. */}}
{{- define "tenure.readReplicas.countedAsVoters" -}}
{{- $values := include "tenure.readReplicas.values" . | fromYaml }}
{{- $labels := include "tenure.podLabels" (list . (include "tenure.readReplicas.name" .) "replica" $values) | fromYaml }}
{{- $fields := include "tenure.fields" (list . 0 (pick .Values.server "affinity" "topologySpreadConstraints")) | fromYaml }}
{{- $terms := (($fields.affinity).podAntiAffinity).requiredDuringSchedulingIgnoredDuringExecution }}
{{- $selects := false }}
{{- range concat ($terms | default list) ($fields.topologySpreadConstraints | default list) }}
  {{- $selects = or $selects (include "tenure.selects" (list .labelSelector $labels)) }}
{{- end }}
{{- if $selects }}true{{ end -}}
{{- end }}
