# Three nodes that are both broker and controller. See docs/deploy/KUBERNETES.md: it needs your image and a cluster id.
apiVersion: v1
kind: Service
metadata:
  name: corelog
  labels: {app.kubernetes.io/name: corelog}
spec:
  clusterIP: None
  # No pod is ready before the pods have found each other by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: corelog}
  ports:
    - {name: client, port: 9092}
    - {name: controller, port: 9093}
    - {name: internal, port: 9094}
    - {name: admin, port: 9644}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: corelog
  labels: {app.kubernetes.io/name: corelog}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: corelog}
---
# No listener asks for a login, so this policy is the only protection.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: corelog
  labels: {app.kubernetes.io/name: corelog}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: corelog}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: corelog}
      ports: [{port: controller}, {port: internal}]
    # All pods of this namespace.
    - from:
        - podSelector: {}
      ports: [{port: client}, {port: admin}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: corelog
  labels: {app.kubernetes.io/name: corelog}
spec:
  serviceName: corelog
  # Must match KAFKA_CONTROLLER_QUORUM_VOTERS.
  replicas: 3
  # OrderedReady would wait for the first pod, which waits for a second voter.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: corelog}
  template:
    metadata:
      labels: {app.kubernetes.io/name: corelog}
    spec:
      # A stop moves the leaders and flushes the logs.
      terminationGracePeriodSeconds: 300
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        # Where this profile blocks io_uring, corelog uses epoll.
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: corelog}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: corelog}
      containers:
        - name: corelog
          image: registry.example.com/corelog:VERSION
          command: [corelog, "env:"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: corelog.$(POD_NAMESPACE).svc.cluster.local
            - name: CLUSTER_ID
              valueFrom:
                configMapKeyRef: {name: corelog-cluster, key: id}
            - name: CORELOG_FORMAT
              value: if-empty
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@corelog-0.$(DOMAIN):9093,1@corelog-1.$(DOMAIN):9093,2@corelog-2.$(DOMAIN):9093
            - name: KAFKA_LISTENERS
              value: CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CLIENT://$(POD_NAME).$(DOMAIN):9092,CONTROLLER://$(POD_NAME).$(DOMAIN):9093,INTERNAL://$(POD_NAME).$(DOMAIN):9094
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_INTER_BROKER_LISTENER_NAME
              value: INTERNAL
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            # The other pods may wait for a volume or a machine. Exiting after the default minute would add a back-off.
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "1800000"
            - name: KAFKA_CORELOG_ADMIN_LISTENER
              value: ":9644"
          ports:
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: internal, containerPort: 9094}
            - {name: admin, containerPort: 9644}
          # Restarts never depend on /health: they would bring back neither a quorum nor disk space.
          startupProbe:
            tcpSocket: {port: admin}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            tcpSocket: {port: admin}
            periodSeconds: 10
            failureThreshold: 6
          # Healthy and back in every ISR, so that an update or a drain can take the next pod. The image has no curl.
          readinessProbe:
            exec:
              command:
                - bash
                - -c
                - >-
                  exec 3<>/dev/tcp/127.0.0.1/9644 && printf 'GET /health HTTP/1.0\r\n\r\n' >&3 &&
                  grep -Ezq '^HTTP/1.[01] 200 .*"replicas_out_of_sync":0[,}]' <&3
            periodSeconds: 5
            timeoutSeconds: 5
          # corelog runs one thread for each whole CPU of the limit. The memory limit includes the page cache.
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {cpu: "2", memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
