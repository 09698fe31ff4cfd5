apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: { app: {{ .Release.Name }} }
spec:
  # Any ready node answers for any key.
  selector: { app: {{ .Release.Name }} }
  ports:
    - { name: http, port: 8080 }
    - { name: redis, port: 6379 }
    # Redis Cluster clients discover the pods here, then connect to them directly.
    - { name: redis-cluster, port: 16379 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: { app: {{ .Release.Name }}, nodes: all }
spec:
  # DNS names for all pods, ready or not: `ringcache status --url http://{{ .Release.Name }}-0.{{ .Release.Name }}-nodes:8080`.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ .Release.Name }} }
  ports:
    - { name: http, port: 8080 }
    - { name: peers, port: 7400 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  # Equals --backups, but at least 1, because 0 would block every node drain.
  maxUnavailable: {{ max 1 (int .Values.backups) }}
  selector:
    matchLabels: { app: {{ .Release.Name }} }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: { app: {{ .Release.Name }} }
  policyTypes: [Ingress]
  ingress:
    # Peer traffic.
    - from:
        - podSelector:
            matchLabels: { app: {{ .Release.Name }} }
      ports: [{ port: peers }]
    # Clients in this namespace. Add other namespaces here, such as that of Prometheus.
    - from:
        - podSelector: {}
      ports: [{ port: http }, { port: redis }, { port: redis-cluster }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: { app: {{ .Release.Name }} }
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  # Pods start in parallel. Updates still replace one at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: {{ .Release.Name }} }
  template:
    metadata:
      labels: { app: {{ .Release.Name }} }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/path: /metrics
        {{- if .Values.tls }}
        prometheus.io/scheme: https
        {{- end }}
    spec:
      # A node with a volume stops within seconds. After a disk failure it drains first, for up to --drain-timeout (1 min).
      terminationGracePeriodSeconds: 120
      # The node doesn't use the Kubernetes API.
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
        # Makes the volume writable by the node.
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
      topologySpreadConstraints:
        # Spread pods evenly, because an owner and its replica on one machine fail together.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: { app: {{ .Release.Name }} }
        # Replicas need pods in at least two zones.
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: {{ .Release.Name }} }
      containers:
        - name: ringcache
          image: {{ .Values.image }}
          args: ["start"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - name: RINGCACHE_NODE
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: RINGCACHE_ADVERTISE
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # Without zones, replicas prefer a pod on another machine.
            - name: RINGCACHE_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            {{- if ne (toString .Values.zoneAware) "false" }}
            # Available from Kubernetes 1.35. On older versions, nodes have no zone.
            - name: RINGCACHE_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            - { name: RINGCACHE_NATS, value: {{ .Values.nats | quote }} }
            - { name: RINGCACHE_HTTP, value: ":8080" }
            - { name: RINGCACHE_REDIS, value: ":6379" }
            - { name: RINGCACHE_REDIS_CLUSTER, value: ":16379" }
            - { name: RINGCACHE_PEER_PORT, value: ":7400" }
            - { name: RINGCACHE_BACKUPS, value: {{ .Values.backups | quote }} }
            - { name: RINGCACHE_DRAIN_TIMEOUT, value: "1m" }
            {{- if .Values.storage }}
            - { name: RINGCACHE_DATA, value: /data }
            {{- end }}
            - { name: RINGCACHE_LOG_FORMAT, value: json }
            - { name: RINGCACHE_USERS, value: /etc/ringcache/users }
            # The container needs at least 1.1 times this, plus a quarter of it for buffers, plus 200 MB.
            - { name: RINGCACHE_MAX_MEMORY, value: {{ include "ringcache.text" .Values.maxMemory | quote }} }
            {{- if .Values.tls }}
            - { name: RINGCACHE_TLS_CERT, value: /etc/ringcache-tls/tls.crt }
            - { name: RINGCACHE_TLS_KEY, value: /etc/ringcache-tls/tls.key }
            - { name: RINGCACHE_TLS_CA, value: /etc/ringcache-tls/ca.crt }
            {{- end }}
            {{- range $name, $value := .Values.options }}
            - { name: RINGCACHE_{{ $name | snakecase | upper }}, value: {{ include "ringcache.text" $value | quote }} }
            {{- end }}
          ports:
            - { name: http, containerPort: 8080 }
            - { name: redis, containerPort: 6379 }
            - { name: redis-cluster, containerPort: 16379 }
            - { name: peers, containerPort: 7400 }
          volumeMounts:
            {{- if .Values.storage }}
            - { name: data, mountPath: /data }
            {{- end }}
            # For the Node.js compile cache.
            - { name: tmp, mountPath: /tmp }
            # Mounted as a directory, so that updates to the Secret reach running nodes.
            - { name: users, mountPath: /etc/ringcache, readOnly: true }
            {{- if .Values.tls }}
            - { name: tls, mountPath: /etc/ringcache-tls, readOnly: true }
            {{- end }}
          resources:
            requests: { cpu: {{ .Values.cpu | quote }}, memory: {{ include "ringcache.text" .Values.memory | quote }} }
            limits: { memory: {{ include "ringcache.text" .Values.memory | quote }} }
          readinessProbe:
            httpGet: { path: /ready, port: http{{ if .Values.tls }}, scheme: HTTPS{{ end }} }
            periodSeconds: 2
            failureThreshold: 2
          startupProbe:
            httpGet: { path: /health, port: http{{ if .Values.tls }}, scheme: HTTPS{{ end }} }
            periodSeconds: 1
            failureThreshold: 60
          # Restart only unresponsive processes. A node without NATS can still serve requests.
          livenessProbe:
            httpGet: { path: /health, port: http{{ if .Values.tls }}, scheme: HTTPS{{ end }} }
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Wait until the Service stops routing clients to this pod.
            preStop: { sleep: { seconds: 5 } }
      volumes:
        - name: tmp
          emptyDir: { sizeLimit: 64Mi }
        - name: users
          secret: { secretName: {{ include "ringcache.text" .Values.users | quote }}, defaultMode: 288 } # 0440
        {{- if .Values.tls }}
        - name: tls
          secret: { secretName: {{ include "ringcache.text" .Values.tls | quote }}, defaultMode: 288 }
        {{- end }}
  {{- if .Values.storage }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # At least 2.2 times --max-memory plus 0.5 GB.
        resources: { requests: { storage: {{ include "ringcache.text" .Values.storage | quote }} } }
  {{- end }}
{{- if .Values.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: { app: {{ .Release.Name }} }
spec:
  # Uses the headless Service, which lists each node once.
  selector:
    matchLabels: { app: {{ .Release.Name }} }
    matchExpressions: [{ key: nodes, operator: Exists }]
  endpoints:
    - port: http
      path: /metrics
      basicAuth:
        username: { name: {{ include "ringcache.text" .Values.serviceMonitor | quote }}, key: username }
        password: { name: {{ include "ringcache.text" .Values.serviceMonitor | quote }}, key: password }
      {{- if .Values.tls }}
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}
        ca: { secret: { name: {{ include "ringcache.text" .Values.tls | quote }}, key: ca.crt } }
      {{- end }}
{{- end }}
