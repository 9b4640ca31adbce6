# The client service. It routes to unsealed pods, active or standby; each can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
spec:
  selector:
    app.kubernetes.io/name: tenure
  ports:
    - name: grpc
      port: 8200
      targetPort: grpc
      appProtocol: grpc
---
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
      appProtocol: grpc
    - name: peers
      port: 8201
      targetPort: peers
