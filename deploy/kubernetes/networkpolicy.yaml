# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Allowed inbound connections. The health port is omitted on purpose: only the kubelet needs it, and
# network policies always allow traffic from a pod's own node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: tenure
  policyTypes:
    - Ingress
  ingress:
    # Clients, from any address. Restrict this to your known clients.
    - ports:
        - port: grpc
    # Traffic between Tenure nodes.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: tenure
      ports:
        - port: peers
    # Prometheus. Set the namespace that it runs in.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: metrics
