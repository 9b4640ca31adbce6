# A manually configured agent sidecar, equivalent to the one that injector.yaml generates from
# annotations. The init container renders the file before the service starts, and the sidecar keeps
# it up to date. Both log in with the pod's service account (docs/auth/kubernetes.md creates the role
# `shop`). First copy Tenure's CA certificate into the pod's namespace:
#     kubectl create configmap tenure-ca --from-file=ca.crt
apiVersion: v1
kind: ConfigMap
metadata:
  name: orders-agent
  labels:
    app.kubernetes.io/name: orders
data:
  agent.hcl: |
    vault {
      address = "https://tenure.tenure.svc:8200"
      ca_cert = "/etc/tenure/tls/ca.crt"
    }

    auto_auth {
      method "kubernetes" {
        config = { role = "shop" }
      }
      sink "file" {
        config = { path = "/home/agent/token" }
      }
    }

    template {
      destination = "/secrets/database"
      contents    = "{{ with secret \"kv/orders/database\" }}{{ .Data.password }}{{ end }}"
      perms       = "0440"
    }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orders
  labels:
    app.kubernetes.io/name: orders
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
  labels:
    app.kubernetes.io/name: orders
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: orders
  template:
    metadata:
      labels:
        app.kubernetes.io/name: orders
    spec:
      serviceAccountName: orders
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        # The service and the agent share this group, which can read the file.
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: agent-init
          image: registry.example.com/tenure:0.9.0
          args:
            - agent
            - -config=/etc/tenure/agent/agent.hcl
            - -exit-after-auth
          resources: &resources
            requests:
              cpu: 50m
              memory: 64Mi
            limits:
              memory: 128Mi
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts: &mounts
            - name: home
              mountPath: /home/agent
            - name: secrets
              mountPath: /secrets
            - name: agent
              mountPath: /etc/tenure/agent
              readOnly: true
            - name: tls
              mountPath: /etc/tenure/tls
              readOnly: true
        - name: agent
          image: registry.example.com/tenure:0.9.0
          # A native sidecar stops after the service, so this also works in a Job.
          restartPolicy: Always
          args:
            - agent
            - -config=/etc/tenure/agent/agent.hcl
          resources: *resources
          securityContext: *security
          volumeMounts: *mounts
      containers:
        - name: orders
          image: registry.example.com/orders:1.0.0
          resources: *resources
          securityContext: *security
          volumeMounts:
            - name: secrets
              mountPath: /secrets
              readOnly: true
      volumes:
        # In memory, so that secrets never reach a disk.
        - name: home
          emptyDir:
            medium: Memory
        - name: secrets
          emptyDir:
            medium: Memory
        - name: agent
          configMap:
            name: orders-agent
        # Tenure's CA certificate, as ca.crt.
        - name: tls
          configMap:
            name: tenure-ca
