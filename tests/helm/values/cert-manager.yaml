tls:
  source: cert-manager
  caConfigMap: trust-bundle
  certManager:
    issuerRef: {kind: ClusterIssuer, name: internal}
    duration: 2160h
server:
  audit: {enabled: true}
