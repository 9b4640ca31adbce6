{{/*
The StatefulSet of the voters or of the read replicas. Takes (list $ NAME COMPONENT VALUES KEY COUNT),
where VALUES has the keys of .Values.server, and KEY is its name in errors.
*/}}
{{- define "tenure.statefulSet" -}}
{{- $name := index . 1 }}{{ $component := index . 2 }}{{ $server := index . 3 }}{{ $key := index . 4 }}{{ $count := last . }}
{{- with $root := first . }}
{{- $fullname := include "tenure.fullname" . }}
{{- $needsHome := true }}
{{- range $server.volumeMounts }}
  {{- if has (clean .mountPath) (list "/home" "/home/nonroot") }}{{ $needsHome = false }}{{ end }}
{{- end }}
{{- $scheme := include "tenure.scheme" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
  {{- include "tenure.fields" (list . 2 (pick $server.statefulSet "annotations")) }}
spec:
  serviceName: {{ $name }}-internal
  replicas: {{ $count }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  # A pod is ready only once it is unsealed and has a leader. With ordered startup, each pod would
  # wait for the previous one. After a full outage the first pod has no quorum, so the cluster would
  # never start.
  podManagementPolicy: Parallel
  # Without auto-unseal, a restarted pod is sealed until key holders unseal it, so the operator
  # chooses when to restart each pod (docs/operations/kubernetes.md, "Upgrade").
  updateStrategy:
    type: {{ include "tenure.updateStrategy" . }}
  {{- include "tenure.fields" (list . 2 (pick $server "persistentVolumeClaimRetentionPolicy")) }}
  template:
    metadata:
      labels:
        {{- include "tenure.podLabels" (list . $name $component $server) | nindent 8 }}
        {{- if and $server.workloadIdentity.azure.clientId (not (hasKey ($server.extraLabels | default dict) "azure.workload.identity/use")) }}
        azure.workload.identity/use: "true"
        {{- end }}
      {{- $annotations := (include "tenure.fields" (list . 0 (pick $server "annotations")) | fromYaml).annotations | default dict }}
      {{- if $server.includeConfigAnnotation }}
        {{- $_ := set $annotations "tenure.dev/config-checksum" (include "tenure.config.checksum" .) }}
      {{- end }}
      {{- include "tenure.fields" (list . 6 (dict "annotations" $annotations)) }}
    spec:
      serviceAccountName: {{ include "tenure.serviceAccount" . }}
      automountServiceAccountToken: true
      # On SIGTERM the server transfers leadership, drains requests and closes its store. Leave a
      # margin for a slow disk: with a shorter period, SIGKILL can interrupt requests.
      terminationGracePeriodSeconds: {{ $server.terminationGracePeriodSeconds }}
      {{- include "tenure.podFields" (list . $server $server.statefulSet.securityContext) | nindent 6 }}
      {{- if kindIs "invalid" $server.affinity }}
      affinity:
        # Never run two nodes on one machine: losing it would lose quorum.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: {{ $name }}
      {{- end }}
      {{- if kindIs "invalid" $server.topologySpreadConstraints }}
      # Spread the pods over zones if possible.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
      {{- end }}
      {{- if $server.shareProcessNamespace }}
      shareProcessNamespace: true
      {{- end }}
      {{- include "tenure.fields" (list . 6 (dict "hostAliases" $server.hostAliases "initContainers" $server.extraInitContainers)) }}
      containers:
        - name: tenure
          image: {{ include "tenure.image" (list . $server.image) }}
          imagePullPolicy: {{ $server.image.pullPolicy }}
          args:
            - server
            - -config=/etc/tenure/config/tenure.hcl
          env:
            {{- $references := toJson (list "$(POD_NAME) $(POD_NAMESPACE)" $server.ha.apiAddr $server.ha.clusterAddr $server.extraEnvironmentVars) }}
            {{- range $variable, $field := include "tenure.podVariables" . | fromYaml }}
            {{- if contains (printf "$(%s)" $variable) $references }}
            - name: {{ $variable }}
              valueFrom:
                fieldRef:
                  fieldPath: {{ $field }}
            {{- end }}
            {{- end }}
            # The node's name and advertised addresses.
            - name: TENURE_RAFT_NODE_ID
              value: $(POD_NAME)
            - name: TENURE_CLUSTER_ADDR
              value: {{ $server.ha.clusterAddr | default (printf "https://$(POD_NAME).%s-internal:8201" $name) | toYaml }}
            - name: TENURE_API_ADDR
              value: {{ $server.ha.apiAddr | default (printf "%s://$(POD_NAME).%s-internal.$(POD_NAMESPACE).svc:8200" $scheme $name) | toYaml }}
            {{- if include "tenure.discovery" . }}
            - name: TENURE_K8S_POD_NAME
              value: $(POD_NAME)
            - name: TENURE_K8S_NAMESPACE
              value: $(POD_NAMESPACE)
            {{- end }}
            {{- if include "tenure.claim" . }}
            - name: TENURE_K8S_CLAIM
              value: {{ $fullname }}-claim
            {{- end }}
            {{- if or $server.ha.raft.config $server.standalone.config }}
            {{- include "tenure.env" (dict "TENURE_LOG_LEVEL" $server.logLevel "TENURE_LOG_FORMAT" $server.logFormat) }}
            {{- end }}
            # For the CLI in this pod: kubectl exec -it {{ $name }}-0 -- tenure status
            - name: TENURE_ADDR
              value: {{ $scheme }}://127.0.0.1:8200
            {{- if include "tenure.tls.source" . }}
            - name: TENURE_CACERT
              value: /etc/tenure/tls/ca.crt
            {{- end }}
            {{- include "tenure.env" $server.extraEnvironmentVars }}
            {{- range $server.extraSecretEnvironmentVars }}
            - name: {{ .envName }}
              valueFrom:
                secretKeyRef:
                  name: {{ quote .secretName }}
                  key: {{ quote .secretKey }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: 8200
            - name: peers
              containerPort: 8201
            - name: health
              containerPort: 8202
            - name: metrics
              containerPort: 9200
          # Listeners open after the store is loaded. After a crash, that includes replaying the log
          # since the last snapshot. Allow five minutes.
          startupProbe:
            grpc:
              port: 8202
              service: ""
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          {{- if $server.livenessProbe.enabled }}
          # Checks that the process and its disk respond. It passes while sealed, so that a pod
          # waiting for key shares is not restarted.
          livenessProbe:
            grpc:
              port: 8202
              service: ""
            {{- omit $server.livenessProbe "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- if $server.readinessProbe.enabled }}
          # Passes when the node can serve requests.
          readinessProbe:
            grpc:
              port: 8202
              service: tenure.ready
            {{- omit $server.readinessProbe "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- with $server.preStopSleepSeconds }}
          lifecycle:
            preStop:
              # Let the service stop routing clients here before the server stops listening.
              sleep:
                seconds: {{ . }}
          {{- end }}
          {{- include "tenure.resources" (list . $key $server "1Gi") }}
          {{- include "tenure.containerSecurity" (list . $server.statefulSet.securityContext) | nindent 10 }}
          volumeMounts:
            - name: data
              mountPath: {{ $server.dataStorage.mountPath }}
            - name: config
              mountPath: /etc/tenure/config
              readOnly: true
            {{- if include "tenure.tls.source" . }}
            - name: tls
              mountPath: /etc/tenure/tls
              readOnly: true
            {{- end }}
            {{- if $server.selfInit.enabled }}
            {{- include "tenure.apply.volumeMounts" . | nindent 12 }}
            {{- if $server.selfInit.recoveryKeys.pgpKeys }}
            - name: pgp-keys
              mountPath: /etc/tenure/pgp-keys
              readOnly: true
            {{- end }}
            {{- end }}
            {{- if $needsHome }}
            - name: tenure-home
              mountPath: /home/nonroot
            {{- end }}
            {{- if $server.auditStorage.enabled }}
            - name: audit
              mountPath: {{ $server.auditStorage.mountPath }}
            {{- end }}
            {{- if $server.backups.existingClaim }}
            - name: backups
              mountPath: /var/backups/tenure
            {{- end }}
            {{- range $server.extraVolumes }}
            - name: userconfig-{{ .name }}
              mountPath: {{ .path | default "/vault/userconfig" }}/{{ .name }}
              readOnly: true
            {{- end }}
            {{- with $server.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with $server.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}-config
        {{- if include "tenure.tls.source" . }}
        # tls.crt, tls.key and ca.crt. The server reloads them when they change.
        - name: tls
          secret:
            secretName: {{ include "tenure.tls.secret" . }}
            # 0440 (group-readable), in decimal because YAML versions disagree on octal syntax.
            defaultMode: 288
        {{- end }}
        {{- if $server.selfInit.enabled }}
        {{- include "tenure.apply.volumes" . | nindent 8 }}
        {{- if $server.selfInit.recoveryKeys.pgpKeys }}
        - name: pgp-keys
          configMap:
            name: {{ $fullname }}-pgp-keys
        {{- end }}
        {{- end }}
        {{- if $needsHome }}
        # For the token of `tenure login`, which must not reach a disk.
        - name: tenure-home
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
        {{- end }}
        {{- with $server.backups.existingClaim }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- range $server.extraVolumes }}
        - name: userconfig-{{ .name }}
          {{ .type }}:
            {{ eq .type "secret" | ternary "secretName" "name" }}: {{ quote .name }}
            defaultMode: {{ .defaultMode | default 288 }}
        {{- end }}
        {{- with $server.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- range $claim := list "data" "audit" }}
    {{- with get $server (print $claim "Storage") }}
    {{- if .enabled }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ $claim }}
        {{- include "tenure.fields" (list $root 8 (pick . "annotations" "labels")) }}
      spec:
        accessModes:
          - {{ .accessMode }}
        {{- with .storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
    {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
