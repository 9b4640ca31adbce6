# Values in the style of vault-helm: a whole configuration, and templates in strings.
global:
  tlsDisable: true
  imagePullSecrets: [{name: first}, second]
ui: {enabled: false, serviceType: ClusterIP}
csi: {enabled: false}
server:
  dev: {enabled: false}
  dataStorage: {mountPath: /vault/data, size: 20Gi, annotations: {example.com/backup: "no"}}
  resources: {requests: {memory: 2Gi}}
  ha:
    enabled: true
    clusterAddr: https://$(HOSTNAME).tenure-internal:8201
    apiAddr: http://$(HOST_IP):8200
    raft:
      enabled: true
      setNodeId: true
      config: |
        listener "tcp" {
          tls_disable     = 1
          address         = "[::]:8200"
          cluster_address = "[::]:8201"
          health_address  = "[::]:8202"
        }
        storage "raft" {
          path = "/vault/data/raft"
        }
        # seal "awskms" {}
        service_registration "kubernetes" {}
  affinity: |
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: topology.kubernetes.io/zone
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ template "vault.name" . }}
              app.kubernetes.io/instance: {{ .Release.Name }}
              component: server
  annotations: |
    example.com/release: {{ .Release.Name }}
  tolerations: [{key: dedicated, operator: Exists}]
  nodeSelector: {pool: secrets}
  priorityClassName: critical
  extraLabels: {team: security}
  extraEnvironmentVars: {TZ: UTC, LIMIT: 10000000}
  extraVolumes: [{type: secret, name: keys}, {type: configMap, name: more, path: /etc/more}]
  volumes: [{name: scratch, emptyDir: {}}]
  volumeMounts: [{name: scratch, mountPath: /scratch}]
  extraContainers: [{name: shipper, image: shipper}]
  extraInitContainers: [{name: prepare, image: prepare}]
  hostAliases: [{ip: 192.0.2.1, hostnames: [kms]}]
  shareProcessNamespace: true
  livenessProbe: {enabled: false}
  statefulSet:
    securityContext:
      pod: {runAsNonRoot: true}
      container: "allowPrivilegeEscalation: false"
  serviceAccount: {name: secrets, annotations: {example.com/role: secrets}, extraLabels: {team: security}}
injector:
  affinity: |
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ template "vault.name" . }}-agent-injector
              component: webhook
  authPath: auth/cluster
  revokeOnShutdown: true
  agentImage: {tag: "0.0.9"}
  agentDefaults:
    cpuRequest: 10m
    cpuLimit: 100m
    memRequest: 32Mi
    memLimit: 64Mi
    ephemeralRequest: 1Mi
    ephemeralLimit: 8Mi
    template: json
    templateConfig: {exitOnRetryFailure: false, staticSecretRenderInterval: 1m}
  podDisruptionBudget: {maxUnavailable: 1}
  strategy: {type: Recreate}
  webhook:
    failurePolicy: Fail
    objectSelector: "matchLabels: {secrets: injected}"
