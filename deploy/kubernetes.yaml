# SPDX-License-Identifier: Apache-2.0
# Three voters and one learner, which replaces a voter that stays dead. See docs/store/deployment.md.
apiVersion: v1
kind: Service
metadata:
  name: skein-peers
spec:
  clusterIP: None
  # Pods become ready only after they have found each other through this name.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: skein}
  ports:
    - {name: gossip, port: 7301, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: skein
spec:
  selector: {app.kubernetes.io/name: skein}
  ports:
    - {name: client, port: 7001}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: skein
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: skein}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: skein
spec:
  serviceName: skein-peers
  # Each needs a machine of its own. To lower this, use deploy/scale-down.
  replicas: 4
  # The first pod cannot become ready alone.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: skein}
  template:
    metadata:
      labels: {app.kubernetes.io/name: skein}
    spec:
      automountServiceAccountToken: false
      # Kubernetes would set SKEIN_PORT and others, and skein reads SKEIN_* as options.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        # Otherwise every start would open the private data files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: skein}
      # Any pod may become a voter, so no two share a machine. A spread constraint would allow that.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: skein}
      containers:
        - name: skein
          image: skein:0.4.0
          args:
            - serve
            # Only the first three pods can found a cluster, however many are added later.
            - --discover=seeds:skein-0.skein-peers,skein-1.skein-peers,skein-2.skein-peers
            - --expect=3
            - --secret-file=/run/secrets/skein/cluster
            - --spare-learner
            - --replace-after-ms=300000
            - --listen=0.0.0.0:7001
            - --redis-mode=standalone
            - --requirepass-file=/run/secrets/skein/password
            - --http=0.0.0.0:7201
            - --allow-plaintext
          # For commands that are run with kubectl exec.
          env:
            - {name: SKEIN_CONNECT, value: "127.0.0.1:7001"}
            - {name: SKEIN_PASSWORD_FILE, value: /run/secrets/skein/password}
          ports:
            - {name: client, containerPort: 7001}
            - {name: raft, containerPort: 7101, protocol: UDP}
            - {name: http, containerPort: 7201}
            - {name: gossip, containerPort: 7301, protocol: UDP}
          # HTTP opens once the node has a place in the cluster and has read its data.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/skein, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: skein}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
