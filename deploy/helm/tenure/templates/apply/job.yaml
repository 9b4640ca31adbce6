{{- if include "tenure.apply.job" . }}
{{- $name := include "tenure.apply.name" . }}
{{- $server := .Values.server }}
{{- $job := $server.apply.job -}}
# Anyone who can run a pod as this account, or create a token for it, can administer Tenure. It has
# no permissions in Kubernetes.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
  annotations:
    # Argo CD runs this as a PostSync hook. Without self-initialization, a new cluster has no login
    # for it. With it, an install can find an existing cluster on kept volumes.
    helm.sh/hook: {{ if $server.selfInit.enabled }}post-install,{{ end }}post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- pick $job "backoffLimit" "activeDeadlineSeconds" "ttlSecondsAfterFinished" | toYaml | nindent 2 }}
  template:
    metadata:
      labels:
        {{- include "tenure.podLabels" (list . $name "apply" $job) | nindent 8 }}
      {{- include "tenure.fields" (list . 6 (pick $job "annotations")) }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      {{- include "tenure.podFields" (list . $job $job.securityContext) | nindent 6 }}
      containers:
        - name: apply
          image: {{ include "tenure.image" (list . $server.image) }}
          imagePullPolicy: {{ $server.image.pullPolicy }}
          args:
            - apply
            - -login-method=kubernetes
            - -login-path={{ $name }}
            - -login=role={{ $name }}
            - -login=jwt=@/etc/tenure/login/token
            - -wait={{ int $job.waitSeconds }}s
            {{- if $server.apply.secrets }}
            - -allow-file=/etc/tenure/secrets
            {{- end }}
            {{- if $job.prune }}
            - -prune
            {{- end }}
            {{- range $job.delete }}
            - {{ print "-delete=" . | quote }}
            {{- end }}
            {{- range $job.resend }}
            - {{ print "-resend=" . | quote }}
            {{- end }}
            - /etc/tenure/apply
          env:
            - name: TENURE_ADDR
              value: {{ include "tenure.address" . }}
            {{- if include "tenure.tls.source" . }}
            - name: TENURE_CACERT
              value: /etc/tenure/ca/ca.crt
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          {{- include "tenure.resources" (list . "server.apply.job" $job "256Mi") }}
          {{- include "tenure.containerSecurity" (list . $job.securityContext) | nindent 10 }}
          volumeMounts:
            {{- include "tenure.apply.volumeMounts" . | nindent 12 }}
            - name: login
              mountPath: /etc/tenure/login
              readOnly: true
            {{- if include "tenure.tls.source" . }}
            - name: ca
              mountPath: /etc/tenure/ca
              readOnly: true
            {{- end }}
      volumes:
        {{- include "tenure.apply.volumes" . | nindent 8 }}
        # A token that is valid only for this login, and not at the Kubernetes API.
        - name: login
          projected:
            sources:
              - serviceAccountToken:
                  path: token
                  audience: {{ $name }}
                  expirationSeconds: 3600
        {{- if include "tenure.tls.source" . }}
        {{- include "tenure.tls.caVolume" . | nindent 8 }}
        {{- end }}
{{- end }}
