# Two read replicas in another region, in a cluster that initializes itself.
global:
  serverTelemetry: {prometheusOperator: true}
server:
  readReplicas:
    count: 2
    nodeSelector: {topology.kubernetes.io/region: us-east-1}
    tolerations: []
    extraLabels: {tier: reads}
    resources:
      requests: {memory: 2Gi}
    dataStorage: {storageClass: east}
    auditStorage: {size: 1Gi}
    persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
    service:
      type: LoadBalancer
      port: 443
      loadBalancerSourceRanges: [192.0.2.0/24]
      trafficDistribution: PreferClose
      annotations: {example.com/internal: "true"}
  ha:
    clusterAddr: https://$(HOSTNAME).tenure-internal:8201
  nodeSelector: {topology.kubernetes.io/region: eu-west-1, disk: ssd}
  tolerations: [{key: voters, operator: Exists}]
  priorityClassName: secrets
  extraLabels: {team: security, component: server}
  affinity: |
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: hardened, operator: Exists}]}]
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {component: server}}
  dataStorage: {size: 20Gi, storageClass: west}
  audit: {enabled: true}
  auditStorage: {enabled: true}
  backups:
    existingClaim: backups
    schedules:
      hourly: {interval: 1h, retain: 24, storage_type: local}
  networkPolicy:
    egress: [{ports: [{port: 53, protocol: UDP}, {port: 443}]}]
  extraSecretEnvironmentVars:
    - {envName: UNSEAL_KEY, secretName: unseal, secretKey: key}
  extraConfig: |
    seal "static" {
      current_key_id = "key-1"
      current_key    = "env://UNSEAL_KEY"
    }
  selfInit:
    enabled: true
    recoveryKeys: {waive: true}
ui:
  enabled: true
