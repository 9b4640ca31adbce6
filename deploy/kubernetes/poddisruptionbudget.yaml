# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

# Keeps drains from breaking the quorum. A sealed pod is not ready and counts as unavailable, so the
# next drain waits until the evicted pod is unsealed. A sealed pod still votes, which is why
# unhealthy pods are not always evictable.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: tenure
