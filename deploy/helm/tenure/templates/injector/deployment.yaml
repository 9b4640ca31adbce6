{{- if include "tenure.injector.enabled" . }}
{{- $name := include "tenure.injector.name" . }}
{{- $injector := .Values.injector }}
{{- $agent := $injector.agentDefaults }}
{{- $hasCa := or .Values.tls.caConfigMap (include "tenure.tls.source" .) (and (include "tenure.externalAddr" .) .Values.tls.secretName) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
  {{- include "tenure.fields" (list . 2 (pick $injector.serviceAccount "annotations")) }}
# The injector never calls the Kubernetes API: the admission request has everything it needs.
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
spec:
  replicas: {{ $injector.replicas }}
  {{- include "tenure.fields" (list . 2 (pick $injector "strategy")) }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        {{- include "tenure.podLabels" (list . $name "webhook" $injector) | nindent 8 }}
      {{- include "tenure.fields" (list . 6 (pick $injector "annotations")) }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      {{- include "tenure.podFields" (list . $injector $injector.securityContext) | nindent 6 }}
      {{- if $injector.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- if kindIs "invalid" $injector.topologySpreadConstraints }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
      {{- end }}
      containers:
        - name: injector
          image: {{ include "tenure.image" (list . $injector.image .Values.server.image) }}
          imagePullPolicy: {{ $injector.image.pullPolicy | default .Values.server.image.pullPolicy }}
          args:
            - agent-inject
          env:
            {{- include "tenure.env" (mergeOverwrite (dict
              "AGENT_INJECT_LISTEN" (printf ":%d" (int $injector.port))
              "AGENT_INJECT_LOG_LEVEL" $injector.logLevel
              "AGENT_INJECT_LOG_FORMAT" $injector.logFormat
              "AGENT_INJECT_TLS_CERT_FILE" (print "/etc/tenure/tls/" $injector.certs.certName)
              "AGENT_INJECT_TLS_KEY_FILE" (print "/etc/tenure/tls/" $injector.certs.keyName)
              "AGENT_INJECT_VAULT_ADDR" (include "tenure.externalAddr" . | default (include "tenure.address" .))
              "AGENT_INJECT_VAULT_CACERT_FILE" (empty $hasCa | ternary "" "/etc/tenure/ca/ca.crt")
              "AGENT_INJECT_VAULT_IMAGE" (include "tenure.image" (list . $injector.agentImage $injector.image .Values.server.image))
              "AGENT_INJECT_VAULT_AUTH_PATH" $injector.authPath
              "AGENT_INJECT_REVOKE_ON_SHUTDOWN" $injector.revokeOnShutdown
              "AGENT_INJECT_NATIVE_SIDECAR" $agent.nativeSidecar
              "AGENT_INJECT_SET_SECURITY_CONTEXT" (empty .Values.global.openshift | ternary "" "false")
              "AGENT_INJECT_CPU_REQUEST" $agent.cpuRequest
              "AGENT_INJECT_CPU_LIMIT" $agent.cpuLimit
              "AGENT_INJECT_MEM_REQUEST" $agent.memRequest
              "AGENT_INJECT_MEM_LIMIT" $agent.memLimit
              "AGENT_INJECT_EPHEMERAL_REQUEST" $agent.ephemeralRequest
              "AGENT_INJECT_EPHEMERAL_LIMIT" $agent.ephemeralLimit
              "AGENT_INJECT_DEFAULT_TEMPLATE" $agent.template
              "AGENT_INJECT_TEMPLATE_CONFIG_EXIT_ON_RETRY_FAILURE" $agent.templateConfig.exitOnRetryFailure
              "AGENT_INJECT_TEMPLATE_STATIC_SECRET_RENDER_INTERVAL" $agent.templateConfig.staticSecretRenderInterval
            ) $injector.extraEnvironmentVars) }}
          ports:
            - name: https
              containerPort: {{ $injector.port }}
          livenessProbe:
            httpGet:
              path: /health/ready
              port: https
              scheme: HTTPS
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /health/ready
              port: https
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              # Let the service stop routing requests here before the webhook stops listening.
              sleep:
                seconds: 5
          {{- include "tenure.resources" (list . "injector" $injector "256Mi") }}
          {{- include "tenure.containerSecurity" (list . $injector.securityContext) | nindent 10 }}
          volumeMounts:
            - name: tls
              mountPath: /etc/tenure/tls
              readOnly: true
            {{- if $hasCa }}
            - name: ca
              mountPath: /etc/tenure/ca
              readOnly: true
            {{- end }}
      # The injector reloads these files when they change.
      volumes:
        - name: tls
          secret:
            secretName: {{ include "tenure.injector.tls.secret" . }}
            # 0440 (group-readable).
            defaultMode: 288
        {{- if $hasCa }}
        # Tenure's CA certificates. The injector passes them to agents, so namespaces need no copy.
        {{- include "tenure.tls.caVolume" . | nindent 8 }}
        {{- end }}
{{- with $injector.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "tenure.metadata" (list $ $name $name) | nindent 2 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
