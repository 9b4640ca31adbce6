# Five nodes with auto-unseal, an audit volume, backups and monitoring.
global:
  serverTelemetry: {prometheusOperator: true}
tls:
  extraDnsNames: [secrets.example.com]
  extraIpAddresses: [192.0.2.7]
server:
  ha:
    replicas: 5
    clusterAddr: ""
    disruptionBudget: {maxUnavailable: 2}
  extraSecretEnvironmentVars:
    - {envName: UNSEAL_KEY, secretName: unseal, secretKey: key}
  extraConfig: |
    seal "static" {
      current_key_id = "{{ .Release.Name }}-1"
      current_key    = "env://UNSEAL_KEY"
    }
  audit: {enabled: true}
  auditStorage: {enabled: true, storageClass: fast, labels: {team: security}}
  backups:
    existingClaim: backups
    schedules:
      hourly: {interval: 1h, retain: 24, storage_type: local}
      daily:
        interval: 24h
        storage_type: aws-s3
        aws_s3_bucket: backups
        aws_s3_region: eu-west-1
        aws_s3_endpoint: http://127.0.0.1:9
        aws_s3_force_path_style: true
  service:
    type: LoadBalancer
    port: 443
    activeNodePort: 30820
    annotations: {example.com/internal: "true"}
    active: {annotations: "example.com/role: active"}
  networkPolicy:
    ingress: [{from: [{podSelector: {}}], ports: [{port: grpc}]}]
    egress: [{ports: [{port: 53, protocol: UDP}, {port: 443}]}]
serverTelemetry:
  prometheusRules:
    rules: [{alert: Custom, expr: vector(0) > 1}]
