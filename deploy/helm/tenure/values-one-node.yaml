# One node for a laptop (kind, minikube, Docker Desktop). It tolerates no failure.
server:
  standalone:
    enabled: true
  dataStorage:
    size: 1Gi
  resources:
    requests:
      cpu: 50m
      memory: 256Mi
  preStopSleepSeconds: 0
injector:
  replicas: 1
