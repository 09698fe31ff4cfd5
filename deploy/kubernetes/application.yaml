# An application whose pods share a cache. It runs examples/postgres/app.mjs. ringcache/postgres/register reads the variables below.
# It needs Kubernetes 1.30 or later: earlier versions refuse preStop.sleep.
#
#     docker build -f examples/postgres/Dockerfile -t app .
#     kubectl create secret generic app-database --from-literal=url=postgres://USER:PASSWORD@HOST/DATABASE
#     kubectl apply -f deploy/kubernetes/application.yaml
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  # Peers need no Service: they find each other's pod addresses in the database.
  selector: { app: app }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  # Must not exceed the option `backups`.
  maxUnavailable: 1
  selector:
    matchLabels: { app: app }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: app
spec:
  podSelector:
    matchLabels: { app: app }
  policyTypes: [Ingress]
  ingress:
    # Old and new pods must both match, so don't select a version. Add the pods of jobs that join as clients.
    - from:
        - podSelector:
            matchLabels: { app: app }
      ports: [{ port: peers }]
    - ports: [{ port: http }]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 3
  strategy:
    # An old pod stops only when a new one has its share of the entries. `Recreate` would empty the cache.
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: { app: app }
  template:
    metadata:
      labels: { app: app }
    spec:
      # Covers the preStop delay, `drainTimeoutMs` (1 min) and the application's own shutdown.
      terminationGracePeriodSeconds: 100
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        # Spread pods evenly, because an owner and its replica on one machine fail together.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: app }
          # Doesn't count the pods that a rollout is about to remove.
          matchLabelKeys: [pod-template-hash]
      containers:
        - name: app
          image: app:latest
          imagePullPolicy: IfNotPresent
          # Not `npm start`, whose shell may keep SIGTERM from the application.
          command: ["node", "--import", "ringcache/postgres/register", "app.mjs"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          env:
            - name: DATABASE_URL
              valueFrom: { secretKeyRef: { name: app-database, key: url } }
            - { name: PORT, value: "3000" }
            # So that whenJoined() waits for a member, not for a client.
            - { name: RINGCACHE_ROLE, value: member }
            # Each application and environment needs its own.
            - { name: RINGCACHE_PLATFORM, value: app-production }
            # Replicas prefer a pod on another machine.
            - name: RINGCACHE_MACHINE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # Behind a database proxy in a sidecar, the default may be loopback.
            - name: RINGCACHE_ADVERTISE
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # Fixed, so that the network policy can name it.
            - { name: RINGCACHE_PEER_PORT, value: "7400" }
          ports:
            - { name: http, containerPort: 3000 }
            - { name: peers, containerPort: 7400 }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            # `maxMemory` defaults to a tenth of this.
            limits: { memory: 1Gi }
          # The application listens after bindToProcess(), so allow for `startTimeoutMs` (1 min) and `readyTimeoutMs` (5 min).
          startupProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 2
            failureThreshold: 210
          readinessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 5
            failureThreshold: 3
          livenessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Wait until the Service stops routing requests to this pod.
            preStop: { sleep: { seconds: 5 } }
