# helm install cache deploy/helm/ringcache --set image=registry.example/ringcache:0.11.0
#
# Needs Kubernetes 1.30 or later.
# Pods need users to serve remote clients. Run `ringcache user add app write --users users` for each, then
# `kubectl create secret generic ringcache-users --from-file=users`.

# Built from deploy/Dockerfile. The chart that is attached to a release names that release's published image.
image: ringcache:latest
# Kubernetes would always pull a `latest` tag, and ignore an image that was built or loaded on the machine.
imagePullPolicy: IfNotPresent
# Names of Secrets for a private registry.
imagePullSecrets: []
# Reduce with deploy/kubernetes/scale-in.sh first: stopping several pods at once can make partitions unavailable.
replicas: 3
# NATS with JetStream.
nats: nats://nats:4222
# Replicas per partition, and therefore the number of nodes that may be down at once.
backups: 1
# Keep replicas out of their owner's zone, if there is another.
zoneAware: true

# Memory for entries. The container needs at least 1.1 times this, plus a quarter of it for buffers, plus 300 MB.
maxMemory: 1gb
memory: 1700Mi
cpu: "1"
# Volume size per node: at least 2.2 times maxMemory plus 0.5 GB. Empty disables persistence.
# It can't be changed after the installation, because a StatefulSet's volume templates are immutable.
storage: 4Gi

# The Secret that contains the file `users`.
users: ringcache-users
# A Secret with tls.crt, tls.key and ca.crt, as created by cert-manager. The certificate must cover the Service and,
# with peerTls: certificate, each pod. Empty disables TLS for HTTP and Redis.
tls: ""
# More options of `ringcache start`, such as peerTls: certificate. They override the values above. Ports and the node ID
# are fixed. A value may refer to $(RINGCACHE_NODE). The pod's grace period is drainTimeout (1m) plus 60 s.
options: {}

# A Secret with the username and password of a user with the read role. Empty disables the ServiceMonitor.
serviceMonitor: ""
# The labels by which Prometheus selects ServiceMonitors, such as release: kube-prometheus-stack.
serviceMonitorLabels: {}

# The NetworkPolicy admits only the pods of the release's namespace, and of these.
# For the HTTP port, such as [monitoring] for Prometheus.
monitoringNamespaces: []
# For the HTTP and Redis ports.
clientNamespaces: []
