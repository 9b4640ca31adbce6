# Quorum is two of three nodes, so a drain may evict one pod at a time. A sealed pod is not ready
# and counts as unavailable, so the next drain waits until the evicted pod is unsealed. A sealed pod
# still votes, which is why unhealthy pods are not always evictable.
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
