# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Stable DNS names, such as tenure-0.tenure-internal, for peer traffic and for addressing one node.
# Pods that are not ready are included, because a sealed node votes, replicates and must be
# reachable for unsealing.
apiVersion: v1
kind: Service
metadata:
  name: tenure-internal
  labels:
    app.kubernetes.io/name: tenure
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tenure
  ports:
    - name: grpc
      port: 8200
      targetPort: grpc
      # Istio takes "grpc" to mean HTTP/2 without TLS.
      appProtocol: https
    - name: peers
      port: 8201
      targetPort: peers
---
# The client service. It routes to ready pods, active or standby; each can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: tenure
  ports:
    - name: grpc
      port: 8200
      targetPort: grpc
      # Istio takes "grpc" to mean HTTP/2 without TLS.
      appProtocol: https
