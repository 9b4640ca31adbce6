apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tenure
  labels:
    app.kubernetes.io/name: tenure
spec:
  serviceName: tenure-internal
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: tenure
  # A pod is ready only once it is unsealed and has a leader. With ordered startup, each pod would
  # wait for the previous one. After a full outage the first pod has no quorum, so the cluster would
  # never start.
  podManagementPolicy: Parallel
  # A restarted pod is sealed until an operator unseals it. RollingUpdate would restart pods on
  # every applied change, even when no key holder is available, and waits only for readiness. With
  # OnDelete, the operator deletes and unseals one pod at a time (deploy/README.md, "Upgrade").
  updateStrategy:
    type: OnDelete
  # Volumes hold acknowledged writes, so they are never deleted automatically.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenure
    spec:
      serviceAccountName: tenure
      # Needed for Kubernetes auth (tokenreview.yaml).
      automountServiceAccountToken: true
      # Otherwise Kubernetes injects variables named after services, such as TENURE_PORT.
      enableServiceLinks: false
      # On SIGTERM the server transfers leadership (up to 5 s), drains requests (drain_timeout, 10
      # s) and closes its store. With the preStop delay, that takes up to 25 s. The rest is a margin
      # for a slow disk. With a shorter period, SIGKILL can interrupt requests.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # This group owns the volume and the secret, which gives the user access to them.
        fsGroup: 65532
        # Avoid changing the ownership of every file at each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        # Never run two nodes on one machine: losing it would lose quorum.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: tenure
      # Spread the pods over three zones if possible.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tenure
      containers:
        - name: tenure
          # Build the image from deploy/Dockerfile and set your registry.
          image: registry.example.com/tenure:0.1.0
          imagePullPolicy: IfNotPresent
          args:
            - server
            - -config=/etc/tenure/config/tenure.hcl
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # The node's name and advertised addresses. They stay the same when the pod moves to
            # another machine or IP address.
            - name: TENURE_RAFT_NODE_ID
              value: $(POD_NAME)
            - name: TENURE_CLUSTER_ADDR
              value: https://$(POD_NAME).tenure-internal:8201
            - name: TENURE_API_ADDR
              value: https://$(POD_NAME).tenure-internal.$(POD_NAMESPACE).svc:8200
            # For the CLI in this pod: kubectl exec -it tenure-0 -- tenure status
            - name: TENURE_ADDR
              value: https://127.0.0.1:8200
            - name: TENURE_CACERT
              value: /etc/tenure/tls/ca.crt
          ports:
            - name: grpc
              containerPort: 8200
            - name: peers
              containerPort: 8201
            - name: health
              containerPort: 8202
            - name: metrics
              containerPort: 9200
          # Listeners open after the store is loaded. After a crash, that includes replaying the log
          # since the last snapshot. Allow five minutes.
          startupProbe:
            grpc:
              port: 8202
              service: ""
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          # Checks that the process and its disk respond. It passes while sealed, so that a pod
          # waiting for key shares is not restarted. A stalled disk gets a minute to recover.
          livenessProbe:
            grpc:
              port: 8202
              service: ""
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes when the node is unsealed and its cluster has a leader.
          readinessProbe:
            grpc:
              port: 8202
              service: tenure.ready
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              # Let the service stop routing clients here before the server stops listening.
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
            # The memory limit equals the request, so Kubernetes never swaps the container and keys
            # cannot reach the disk through swap. There is no CPU limit, because a throttled leader
            # misses heartbeats.
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /var/lib/tenure
            - name: config
              mountPath: /etc/tenure/config
              readOnly: true
            - name: tls
              mountPath: /etc/tenure/tls
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: tenure-config
        # tls.crt, tls.key and ca.crt, from cert-manager or created manually (deploy/README.md). The
        # server reloads them when they change.
        - name: tls
          secret:
            secretName: tenure-tls
            # 0440 (group-readable), in decimal because YAML versions disagree on octal syntax.
            defaultMode: 288
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 10Gi
