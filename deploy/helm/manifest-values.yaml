# The values from which generate-manifests renders deploy/kubernetes.

# Plain manifests cannot generate certificates.
tls:
  source: secret
server:
  ha:
    # DNS names work with both IPv4 and IPv6.
    clusterAddr: ""
  # A checksum would go stale when the ConfigMap is edited by hand.
  includeConfigAnnotation: false
  serviceAccount:
    serviceDiscovery:
      enabled: false
  service:
    active:
      enabled: false
    standby:
      enabled: false
injector:
  certs:
    secretName: tenure-agent-injector-tls
  webhook:
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: NotIn
          values: [kube-system, kube-public, tenure]
