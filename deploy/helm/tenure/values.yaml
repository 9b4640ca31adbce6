# Value names follow vault-helm. A value that is not listed here is rejected.
#
# Annotations, affinity, tolerations, node selectors, spread constraints and security contexts take
# YAML, or a string that is rendered as a template.

nameOverride: ""
# The name of the StatefulSet and the prefix of all other names. Default: the release name, followed
# by "-tenure" unless it contains that.
fullnameOverride: ""

global:
  # The default for server.enabled and injector.enabled.
  enabled: true
  imagePullSecrets: []
  # Serve clients without TLS. Anyone on the network path can then read tokens.
  tlsDisable: false
  # The address of an existing cluster. If set, only the injector is installed.
  externalVaultAddr: ""
  # Let OpenShift assign user and group IDs to all pods, including injected agents.
  openshift: false
  serverTelemetry:
    # Enables both serverTelemetry.serviceMonitor and serverTelemetry.prometheusRules.
    prometheusOperator: false

# The certificates of the client port and of the injector. Nodes generate their own keys for peer
# traffic.
tls:
  # generated:    the chart creates a CA and the certificates, and keeps them across upgrades. This
  #               needs cluster access, so it does not work with `helm template` or Argo CD.
  # secret:       you provide the Secret, with the keys tls.crt, tls.key and ca.crt.
  # cert-manager: the chart creates Certificate resources.
  source: generated
  # Default: FULLNAME-tls. With global.externalVaultAddr, a Secret whose ca.crt agents should trust.
  secretName: ""
  # More names for a generated or cert-manager certificate, such as that of a load balancer.
  extraDnsNames: []
  extraIpAddresses: []
  # An existing ConfigMap whose ca.crt the injector passes to agents, instead of the Secret's.
  caConfigMap: ""
  generated:
    # The names of the CAs. Clients trust all of them, and the first signs the certificates.
    authorities: [ca-1]
    # `helm upgrade` renews a certificate in the last third of its validity.
    validityDays: 730
  certManager:
    # For example: {kind: ClusterIssuer, name: internal-ca}
    issuerRef: {}
    duration: ""
    renewBefore: ""

server:
  # "-" follows global.enabled.
  enabled: "-"
  image:
    # Build the image from deploy/Dockerfile and set your registry.
    repository: registry.example.com/tenure
    # Default: the chart's appVersion.
    tag: ""
    pullPolicy: IfNotPresent
  # OnDelete or RollingUpdate. Default: RollingUpdate if the configuration has a seal stanza and
  # none is disabled, otherwise OnDelete.
  updateStrategyType: ""
  logLevel: info
  logFormat: json

  # Both modes use Raft storage. "-" is the opposite of the other mode, and HA is the default.
  standalone:
    enabled: "-"
    # Like ha.raft.config.
    config: ""
  ha:
    enabled: "-"
    replicas: 3
    # The advertised addresses. $(POD_NAME), $(POD_NAMESPACE), $(POD_IP), $(HOST_IP), $(HOSTNAME),
    # $(VAULT_K8S_POD_NAME) and $(VAULT_K8S_NAMESPACE) are expanded, and an empty value selects the
    # pod's DNS name. Peers use the IP address, because cached DNS records lag behind a restart. If
    # pods have IPv6 addresses, write https://[$(POD_IP)]:8201.
    apiAddr: ""
    clusterAddr: https://$(POD_IP):8201
    raft:
      enabled: true
      setNodeId: true
      # "quorum" (the server's default) or "lease". A lease saves a round trip for each read on the
      # active node, but is unsafe if a hypervisor can pause the Kubernetes nodes.
      readConfirmation: ""
      # With "enforce" (the server's default), a node stops serving if its state differs from the
      # majority's. "report" only raises a problem. "off" also skips automatic state checks; quote
      # it, or YAML reads it as false.
      stateCheck: ""
      # The time between automatic state checks, such as "12h". The server's default is 24 hours.
      stateCheckInterval: ""
      # HCL that replaces the generated listener, storage, telemetry and service_registration
      # stanzas. Prefer extraConfig. It must keep ports 8200, 8201, 8202 (health_address) and 9200,
      # and the certificate in /etc/tenure/tls.
      config: ""
    disruptionBudget:
      enabled: true
      # Default: 1.
      maxUnavailable: null

  # Non-voting members, in the StatefulSet FULLNAME-replica. They serve reads, forward writes and
  # never count towards the quorum. They need HA mode, without ha.raft.config, and use the other
  # server values unless these override them. Do not promote them: FULLNAME-active and the voters'
  # disruption budget would not select them. Raise ha.replicas instead.
  readReplicas:
    # After lowering it, run `tenure operator raft remove-peer` for each pod that is gone.
    count: 0
    # Merged into the server's values of the same name.
    resources: {}
    extraLabels: {}
    persistentVolumeClaimRetentionPolicy: {}
    # Each can override size, storageClass, accessMode, annotations and labels. Kubernetes does not
    # allow changing them, or the inherited values, while the StatefulSet exists.
    dataStorage: {}
    auditStorage: {}
    # These replace the server's values, even if they are empty. null inherits.
    annotations: null
    tolerations: null
    nodeSelector: null
    priorityClassName: null
    # Default: the nodeAffinity of server.affinity, and if possible a machine without another Tenure
    # node. The pods' labels are app.kubernetes.io/name: FULLNAME-replica,
    # app.kubernetes.io/instance and component: replica.
    affinity: null
    # Default: spread over zones if possible.
    topologySpreadConstraints: null
    # Applies to two or more replicas.
    disruptionBudget:
      enabled: true
      maxUnavailable: 1
    # FULLNAME-replica. It inherits nothing from server.service, which selects only voters.
    service:
      enabled: true
      type: ClusterIP
      clusterIP: ""
      port: 8200
      nodePort: null
      externalTrafficPolicy: Cluster
      loadBalancerSourceRanges: []
      # PreferClose routes clients to replicas in their own zone. It needs Kubernetes 1.31.
      trafficDistribution: ""
      annotations: null

  # Auto-unseal with a cloud KMS: awskms, gcpckms or azurekeyvault, with the keys of its seal stanza.
  # Put other seals in extraConfig. For example:
  #   gcpckms: {project: acme, region: global, key_ring: tenure, crypto_key: unseal}
  seal: {}
  # The pods' cloud identity. These annotate the service account, and label the pods for Azure.
  workloadIdentity:
    aws:
      roleArn: ""
    gcp:
      # The IAM service account to impersonate. Leave it empty if you grant access directly to the
      # Kubernetes service account.
      serviceAccount: ""
    azure:
      clientId: ""
      # Default: the tenant of the AKS cluster.
      tenantId: ""

  # A new cluster initializes itself, applies apply.files and revokes its root token. This needs
  # auto-unseal, and happens only once: see claim.
  selfInit:
    enabled: false
    recoveryKeys:
      # PGP public keys by holder, ASCII-armored or in base64. Each holder gets one share.
      pgpKeys: {}
      # The number of shares that make a quorum.
      threshold: null
      # Create no recovery keys. Nobody can then generate a root token or migrate the seal.
      waive: false

  # The ConfigMap FULLNAME-claim, in which the nodes record that a cluster exists. It outlives the
  # release and the volumes, and keeps selfInit from founding a second cluster.
  claim:
    # "-" enables it with selfInit. It also does with auto-unseal, so that selfInit is safe to enable
    # later, unless authDelegator and serviceDiscovery are both disabled.
    enabled: "-"

  # Mounts, auth methods, policies and roles, in the format of `tenure apply`.
  apply:
    # File contents by name, ending in .hcl or .json. They are not rendered as templates. A .json
    # file can also be written as YAML.
    files: {}
    # Secrets that the files can refer to, as { file = "SECRET/KEY" }.
    secrets: []
    # Applies the files after each upgrade and rollback. If it fails, so does the release. Its login
    # comes from selfInit. To add it to an existing cluster, see docs/reference/kubernetes.md.
    job:
      # "-" enables the Job if there are files or selfInit is enabled.
      enabled: "-"
      # Delete objects that the files do not declare.
      prune: false
      # The paths of mounts with data, keys and issuers that prune may delete.
      delete: []
      # The paths of objects whose write-only fields, such as passwords, are sent again.
      resend: []
      # How long an attempt waits for the cluster to accept its login.
      waitSeconds: 120
      backoffLimit: 1
      activeDeadlineSeconds: 1200
      # How long a finished Job and its log are kept.
      ttlSecondsAfterFinished: 86400
      resources:
        requests:
          cpu: 50m
          memory: 64Mi
        limits:
          memory: 256Mi
      # Of the pod.
      annotations: null
      extraLabels: {}
      affinity: null
      tolerations: null
      nodeSelector: null
      priorityClassName: ""
      securityContext:
        pod: null
        container: null

  # HCL to append to the configuration, such as a seal stanza. It is rendered as a template and
  # stored in a ConfigMap, so refer to secrets with file:// or env://.
  extraConfig: ""
  # Annotate the pods with a checksum of the configuration, so that RollingUpdate applies changes.
  includeConfigAnnotation: true

  audit:
    # Log every request: to audit.log in auditStorage if that is enabled, or to standard output.
    enabled: false
    # Additional devices by name, each with a type (socket, syslog or http) and the options of its
    # audit stanza. They are stored in a ConfigMap, so refer to secrets with file:// or env://.
    #   siem: {type: http, options: {uri: "https://logs.example.com", headers: {X-Key: ["env://KEY"]}}}
    devices: {}

  backups:
    # Scheduled snapshots by name, each with the keys of a snapshot_auto stanza. For example:
    #   hourly: {interval: 1h, retain: 24, storage_type: aws-s3, aws_s3_bucket: b, aws_s3_region: r}
    schedules: {}
    # A claim for schedules with `storage_type: local`, mounted at /var/backups/tenure. Any node can
    # become active and write to it, so with several nodes it must be ReadWriteMany.
    existingClaim: ""

  # Kubernetes does not allow changing dataStorage or auditStorage after installation.
  dataStorage:
    enabled: true
    size: 10Gi
    mountPath: /var/lib/tenure
    storageClass: null
    accessMode: ReadWriteOnce
    annotations: null
    labels: null
  auditStorage:
    enabled: false
    size: 10Gi
    mountPath: /var/log/tenure
    storageClass: null
    accessMode: ReadWriteOnce
    annotations: null
    labels: null
  # Volumes hold acknowledged writes, so by default they are never deleted automatically.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain

  # Keep the memory limit equal to the request: Kubernetes then never swaps the container, so keys
  # cannot reach the disk. There is no CPU limit, because a throttled leader misses heartbeats.
  # The default memory limit rises to a higher request.
  resources:
    requests:
      cpu: 500m
      memory: 1Gi
    limits:
      memory: 1Gi

  readinessProbe:
    enabled: true
    periodSeconds: 1
    timeoutSeconds: 5
    failureThreshold: 2
    initialDelaySeconds: 0
    successThreshold: 1
  livenessProbe:
    enabled: true
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
    initialDelaySeconds: 0
    successThreshold: 1
  preStopSleepSeconds: 5
  terminationGracePeriodSeconds: 60

  # NAME: value
  extraEnvironmentVars: {}
  # Each has envName, secretName and secretKey.
  extraSecretEnvironmentVars: []
  # Each has type (secret or configMap) and name, and optionally path and defaultMode. It is mounted
  # at PATH/NAME, by default /vault/userconfig/NAME.
  extraVolumes: []
  volumes: null
  volumeMounts: null
  extraInitContainers: null
  extraContainers: null
  shareProcessNamespace: false
  hostAliases: []

  # Of the pods.
  annotations: null
  extraLabels: {}
  # Default: one pod per machine. Use {} to allow several. A podAntiAffinity replaces the default.
  # The pods' labels are app.kubernetes.io/name: FULLNAME, app.kubernetes.io/instance and
  # component: server.
  affinity: null
  # Default: spread over zones if possible.
  topologySpreadConstraints: null
  tolerations: null
  nodeSelector: null
  priorityClassName: ""
  statefulSet:
    annotations: null
    # These replace the defaults, which meet the restricted Pod Security Standard.
    securityContext:
      pod: null
      container: null

  service:
    enabled: true
    type: ClusterIP
    clusterIP: ""
    port: 8200
    nodePort: null
    activeNodePort: null
    standbyNodePort: null
    externalTrafficPolicy: Cluster
    # If true, clients are also sent to sealed pods.
    publishNotReadyAddresses: false
    annotations: null
    # FULLNAME-active and FULLNAME-standby, in HA mode. They need serviceDiscovery.
    active:
      enabled: true
      annotations: null
    standby:
      enabled: true
      annotations: null

  # An OpenShift Route to the client port. It needs global.openshift.
  route:
    enabled: false
    # A generated or cert-manager certificate includes this name.
    host: ""
    # In HA mode, route to FULLNAME-active instead of all ready pods.
    activeService: true
    labels: {}
    annotations: null
    # With global.tlsDisable, use edge.
    tls:
      termination: passthrough

  serviceAccount:
    create: true
    name: ""
    annotations: null
    extraLabels: {}
    # In HA mode, each node labels its pod with vault-active, vault-sealed and so on.
    serviceDiscovery:
      enabled: true
  # Allow token reviews, which the Kubernetes auth method needs.
  authDelegator:
    enabled: true
    # Also allow reading namespaces. A role with a namespace selector needs that, in the Kubernetes
    # auth method and in the Kubernetes secrets engine.
    readNamespaces: false
  kubernetesSecrets:
    # Existing namespaces in which the Kubernetes secrets engine may issue tokens. The server's
    # account can gain any permission in these namespaces.
    namespaces: []

  networkPolicy:
    enabled: true
    # Rules that replace the default for clients, which allows port 8200 from any address.
    ingress: []
    # If set, pods can reach only each other and these destinations. Include DNS, the
    # Kubernetes API, the collectors of audit.devices, and the trace collector.
    egress: []
    # The namespace that may scrape metrics.
    monitoringNamespace: monitoring

injector:
  # "-" follows global.enabled.
  enabled: "-"
  # The injector is stateless. With two replicas, one can restart.
  replicas: 2
  port: 8080
  # Empty fields default to those of server.image.
  image:
    repository: ""
    tag: ""
    pullPolicy: ""
  # Empty fields default to those of the injector's image.
  agentImage:
    repository: ""
    tag: ""
  # An older name for global.externalVaultAddr.
  externalVaultAddr: ""
  logLevel: info
  logFormat: json

  # Defaults for injected agents. Pod annotations override them, and empty values use the
  # injector's own defaults.
  authPath: ""
  revokeOnShutdown: false
  agentDefaults:
    # Run the agent as a native sidecar, which stops after the pod's containers.
    nativeSidecar: true
    cpuRequest: ""
    cpuLimit: ""
    memRequest: ""
    memLimit: ""
    ephemeralRequest: ""
    ephemeralLimit: ""
    template: ""
    templateConfig:
      exitOnRetryFailure: true
      staticSecretRenderInterval: ""

  webhook:
    # While the webhook is down, Ignore starts annotated pods without an agent, and Fail rejects
    # them. Pods without the annotation are never sent to the webhook.
    failurePolicy: Ignore
    matchPolicy: Equivalent
    timeoutSeconds: 10
    # Default: all namespaces except kube-system and kube-public.
    namespaceSelector: null
    # Default: all pods except this release's.
    objectSelector: null
    annotations: null

  # Your own certificate for FULLNAME-agent-injector.NAMESPACE.svc. Without one, it comes from
  # cert-manager if that is tls.source, and is generated otherwise.
  certs:
    secretName: null
    # The certificate's CA, as base64-encoded PEM.
    caBundle: ""
    certName: tls.crt
    keyName: tls.key

  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi
  extraEnvironmentVars: {}
  # Of the pods.
  annotations: null
  extraLabels: {}
  affinity: null
  # Default: spread over machines if possible.
  topologySpreadConstraints: null
  tolerations: null
  nodeSelector: null
  priorityClassName: ""
  hostNetwork: false
  strategy: null
  # For example: {maxUnavailable: 1}
  podDisruptionBudget: {}
  securityContext:
    pod: null
    container: null
  service:
    annotations: null
  serviceAccount:
    annotations: null

# The web console, which nodes serve at /ui/ on the client port, and the Service FULLNAME-ui.
ui:
  # "-" follows global.enabled.
  enabled: false
  # Include sealed pods, so that the console can unseal them, and also uninitialized pods. "-" does
  # so only for the type ClusterIP, and without auto-unseal.
  publishNotReadyAddresses: "-"
  # In HA mode, select only the active pod. This needs server.serviceAccount.serviceDiscovery.
  activeVaultPodOnly: false
  serviceType: ClusterIP
  serviceNodePort: null
  externalPort: 8200
  externalTrafficPolicy: Cluster
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  serviceIPFamilyPolicy: ""
  serviceIPFamilies: []
  annotations: null

# Resources for the Prometheus Operator.
serverTelemetry:
  serviceMonitor:
    enabled: false
    # Labels that your Prometheus selects. Default: {release: prometheus}.
    selectors: {}
    interval: 30s
    scrapeTimeout: 10s
  prometheusRules:
    enabled: false
    selectors: {}
    # Rules to add to Tenure's own alerts.
    rules: []
