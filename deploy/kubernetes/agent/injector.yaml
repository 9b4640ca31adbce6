# The webhook that injects an agent into annotated pods (docs/agent-kubernetes.md). It runs in
# Tenure's namespace, `tenure`, which the webhook configuration must name.
#
# The Secret tenure-agent-injector-tls holds a certificate for tenure-agent-injector.tenure.svc. To
# create it manually, see docs/agent-kubernetes.md. With cert-manager, create a Certificate with
# that secretName, and annotate the MutatingWebhookConfiguration with
#     cert-manager.io/inject-ca-from: tenure/tenure-agent-injector
# instead of caBundle.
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
  # The injector is stateless. With two replicas, one can restart.
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: tenure-agent-injector
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenure-agent-injector
    spec:
      serviceAccountName: tenure-agent-injector
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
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
          image: registry.example.com/tenure:0.1.0
          imagePullPolicy: IfNotPresent
          args:
            - agent-inject
          env:
            - name: AGENT_INJECT_LISTEN
              value: ":8080"
            - name: AGENT_INJECT_LOG_FORMAT
              value: json
            - name: AGENT_INJECT_TLS_CERT_FILE
              value: /etc/tenure/tls/tls.crt
            - name: AGENT_INJECT_TLS_KEY_FILE
              value: /etc/tenure/tls/tls.key
            # Defaults for injected agents. Pod annotations override them.
            - name: AGENT_INJECT_VAULT_ADDR
              value: https://tenure.tenure.svc:8200
            - name: AGENT_INJECT_VAULT_IMAGE
              value: registry.example.com/tenure:0.1.0
            # Tenure's CA certificate. The injector passes it to agents, so namespaces need no copy.
            - name: AGENT_INJECT_VAULT_CACERT_BYTES
              valueFrom:
                secretKeyRef:
                  name: tenure-tls
                  key: ca.crt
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
            requests:
              cpu: 50m
              memory: 64Mi
            limits:
              memory: 256Mi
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
      volumes:
        # Reloaded when it changes.
        - name: tls
          secret:
            secretName: tenure-agent-injector-tls
            # 0440 (group-readable).
            defaultMode: 288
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
        namespace: tenure
        path: /mutate
      # The webhook's CA certificate, in base64. docs/agent-kubernetes.md shows how to set it.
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
    # While the webhook is down, pods start without an agent, and those that need secrets do not
    # become ready. With Fail, no pod in the cluster could start, even without annotations.
    failurePolicy: Ignore
    # Run again if a later webhook adds containers or volumes. A pod that already has its agent is
    # not changed.
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: 10
    # Exclude the pods that the webhook needs in order to start: its own, Tenure's and the system's.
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
