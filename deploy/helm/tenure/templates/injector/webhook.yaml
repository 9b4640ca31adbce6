{{- if include "tenure.injector.enabled" . }}
{{- $name := include "tenure.injector.name" . }}
{{- $webhook := .Values.injector.webhook }}
{{- $source := include "tenure.injector.tls.source" . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list . $name $name) | nindent 2 }}
  {{- include "tenure.fields" (list . 2 (pick .Values.injector.service "annotations")) }}
spec:
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: https
      port: 443
      targetPort: https
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: {{ include "tenure.clusterWideName" (list . $name) }}
  labels:
    app.kubernetes.io/name: {{ $name }}
  {{- $annotations := (include "tenure.fields" (list . 0 (pick $webhook "annotations")) | fromYaml).annotations | default dict }}
  {{- if eq $source "cert-manager" }}
    {{- $_ := set $annotations "cert-manager.io/inject-ca-from" (print .Release.Namespace "/" $name) }}
  {{- end }}
  {{- include "tenure.fields" (list . 2 (dict "annotations" $annotations)) }}
webhooks:
  - name: agent-injector.tenure.dev
    admissionReviewVersions:
      - v1
    clientConfig:
      service:
        name: {{ $name }}
        namespace: {{ quote .Release.Namespace }}
        path: /mutate
      {{- if eq $source "generated" }}
      caBundle: {{ (include "tenure.tls.authorities" . | fromJson).bundle | b64enc }}
      {{- else if or .Values.injector.certs.caBundle (not $annotations) }}
      # The webhook's CA certificate, in base64.
      caBundle: {{ quote .Values.injector.certs.caBundle }}
      {{- end }}
    rules:
      - operations:
          - CREATE
        apiGroups:
          - ""
        apiVersions:
          - v1
        resources:
          - pods
        scope: Namespaced
    # Only pods that ask for an agent depend on the webhook.
    matchConditions:
      - name: has-inject-annotation
        expression: >-
          has(object.metadata.annotations) &&
          object.metadata.annotations.exists(name, name.endsWith('/agent-inject'))
    failurePolicy: {{ $webhook.failurePolicy }}
    matchPolicy: {{ $webhook.matchPolicy }}
    # Run again if a later webhook adds containers or volumes. A pod that already has its agent is
    # not changed.
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: {{ $webhook.timeoutSeconds }}
    {{- include "tenure.fields" (list . 4 (pick $webhook "namespaceSelector" "objectSelector")) }}
    {{- if not $webhook.namespaceSelector }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values:
            - kube-system
            - kube-public
    {{- end }}
    {{- if not $webhook.objectSelector }}
    objectSelector:
      matchExpressions:
        - key: app.kubernetes.io/name
          operator: NotIn
          values:
            - {{ $name }}
            - {{ include "tenure.fullname" . }}
            {{- if include "tenure.readReplicas" . }}
            - {{ include "tenure.readReplicas.name" . }}
            {{- end }}
    {{- end }}
{{- end }}
