# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

apiVersion: v1
kind: ServiceAccount
metadata:
  name: tenure-agent-injector
  labels:
    app.kubernetes.io/name: tenure-agent-injector
# The injector never calls the Kubernetes API: the admission request has everything it needs.
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tenure-agent-injector
  labels:
    app.kubernetes.io/name: tenure-agent-injector
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: tenure-agent-injector
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenure-agent-injector
        component: webhook
    spec:
      serviceAccountName: tenure-agent-injector
      automountServiceAccountToken: false
      # Otherwise Kubernetes injects variables named after services, such as TENURE_PORT.
      enableServiceLinks: false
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
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tenure-agent-injector
      containers:
        - name: injector
          image: registry.example.com/tenure:0.9.0
          imagePullPolicy: IfNotPresent
          args:
            - agent-inject
          env:
            - name: AGENT_INJECT_LISTEN
              value: ":8080"
            - name: AGENT_INJECT_LOG_FORMAT
              value: "json"
            - name: AGENT_INJECT_LOG_LEVEL
              value: "info"
            - name: AGENT_INJECT_NATIVE_SIDECAR
              value: "true"
            - name: AGENT_INJECT_REVOKE_ON_SHUTDOWN
              value: "false"
            - name: AGENT_INJECT_TEMPLATE_CONFIG_EXIT_ON_RETRY_FAILURE
              value: "true"
            - name: AGENT_INJECT_TLS_CERT_FILE
              value: "/etc/tenure/tls/tls.crt"
            - name: AGENT_INJECT_TLS_KEY_FILE
              value: "/etc/tenure/tls/tls.key"
            - name: AGENT_INJECT_VAULT_ADDR
              value: "https://tenure.tenure.svc:8200"
            - name: AGENT_INJECT_VAULT_CACERT_FILE
              value: "/etc/tenure/ca/ca.crt"
            - name: AGENT_INJECT_VAULT_IMAGE
              value: "registry.example.com/tenure:0.9.0"
          ports:
            - name: https
              containerPort: 8080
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
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: tls
              mountPath: /etc/tenure/tls
              readOnly: true
            - name: ca
              mountPath: /etc/tenure/ca
              readOnly: true
      # The injector reloads these files when they change.
      volumes:
        - name: tls
          secret:
            secretName: tenure-agent-injector-tls
            # 0440 (group-readable).
            defaultMode: 288
        # Tenure's CA certificates. The injector passes them to agents, so namespaces need no copy.
        - name: ca
          secret:
            secretName: tenure-tls
            items:
              - key: ca.crt
                path: ca.crt
---
apiVersion: v1
kind: Service
metadata:
  name: tenure-agent-injector
  labels:
    app.kubernetes.io/name: tenure-agent-injector
spec:
  selector:
    app.kubernetes.io/name: tenure-agent-injector
  ports:
    - name: https
      port: 443
      targetPort: https
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: tenure-agent-injector
  labels:
    app.kubernetes.io/name: tenure-agent-injector
webhooks:
  - name: agent-injector.tenure.dev
    admissionReviewVersions:
      - v1
    clientConfig:
      service:
        name: tenure-agent-injector
        namespace: "tenure"
        path: /mutate
      # The webhook's CA certificate, in base64.
      caBundle: ""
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
    failurePolicy: Ignore
    matchPolicy: Equivalent
    # Run again if a later webhook adds containers or volumes. A pod that already has its agent is
    # not changed.
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: 10
    namespaceSelector:
      matchExpressions:
      - key: kubernetes.io/metadata.name
        operator: NotIn
        values:
        - kube-system
        - kube-public
        - tenure
    objectSelector:
      matchExpressions:
        - key: app.kubernetes.io/name
          operator: NotIn
          values:
            - tenure-agent-injector
            - tenure
