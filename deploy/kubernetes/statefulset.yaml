# Generated from the Helm chart by deploy/helm/generate-manifests. See deploy/README.md.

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
  # Without auto-unseal, a restarted pod is sealed until key holders unseal it, so the operator
  # chooses when to restart each pod (docs/operations/kubernetes.md, "Upgrade").
  updateStrategy:
    type: OnDelete
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tenure
        component: server
    spec:
      serviceAccountName: tenure
      automountServiceAccountToken: true
      # On SIGTERM the server transfers leadership, drains requests and closes its store. Leave a
      # margin for a slow disk: with a shorter period, SIGKILL can interrupt requests.
      terminationGracePeriodSeconds: 60
      # Otherwise Kubernetes injects variables named after services, such as TENURE_PORT.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # This group owns the volumes, which gives the user access to them.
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
      # Spread the pods over zones if possible.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tenure
      containers:
        - name: tenure
          image: registry.example.com/tenure:0.9.0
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
            # The node's name and advertised addresses.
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
          # waiting for key shares is not restarted.
          livenessProbe:
            grpc:
              port: 8202
              service: ""
            failureThreshold: 6
            initialDelaySeconds: 0
            periodSeconds: 10
            successThreshold: 1
            timeoutSeconds: 5
          # Passes when the node can serve requests.
          readinessProbe:
            grpc:
              port: 8202
              service: tenure.ready
            failureThreshold: 2
            initialDelaySeconds: 0
            periodSeconds: 1
            successThreshold: 1
            timeoutSeconds: 5
          lifecycle:
            preStop:
              # Let the service stop routing clients here before the server stops listening.
              sleep:
                seconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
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
            - name: tenure-home
              mountPath: /home/nonroot
      volumes:
        - name: config
          configMap:
            name: tenure-config
        # tls.crt, tls.key and ca.crt. The server reloads them when they change.
        - name: tls
          secret:
            secretName: tenure-tls
            # 0440 (group-readable), in decimal because YAML versions disagree on octal syntax.
            defaultMode: 288
        # For the token of `tenure login`, which must not reach a disk.
        - name: tenure-home
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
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
