# Three nodes, NATS, Prometheus with the alerting rules, and Grafana with the dashboard, on one machine:
#
#     docker compose -f deploy/compose.yaml up --build
#
# Ports on localhost: HTTP 8081-8083, Redis 6381-6383, Prometheus 9090, Grafana 3000.
# Entries persist in volumes until `down --volumes`. Remove RINGCACHE_DATA to keep them in memory only.
name: ringcache

x-node: &node
  # No `image`: parallel builds of one tag conflict. The three images share their layers.
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  depends_on:
    - nats
  # No restart limit, because a node exits while NATS is down.
  restart: on-failure
  init: true
  # --max-memory defaults to half of this limit, or to less if the limit is below 1g.
  mem_limit: 1g
  # Covers --drain-timeout (1 min) plus shutdown.
  stop_grace_period: 100s
  healthcheck:
    test:
      - CMD
      - node
      - -e
      - 'fetch("http://127.0.0.1:8080/ready").then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))'
    interval: 5s
    timeout: 3s
    # Longer than --ready-timeout (5 min): a node that waits for its share of the partitions isn't unhealthy.
    start_period: 320s

x-environment: &environment
  RINGCACHE_NATS: nats://nats:4222
  RINGCACHE_HTTP: ":8080"
  RINGCACHE_REDIS: ":6379"
  RINGCACHE_REDIS_CLUSTER: ":16379"
  RINGCACHE_PEER_PORT: ":7400"
  RINGCACHE_DATA: /data
  # The ports are published on localhost only, but connections arrive from the address of Docker's bridge.
  RINGCACHE_INSECURE: "true"
  RINGCACHE_LOG_FORMAT: json

services:
  nats:
    image: nats:2.12
    # NATS data survives a container restart. If it is lost, the nodes recreate it.
    command: ["-js", "-sd", "/data"]
    restart: on-failure
    volumes:
      - nats:/data

  node-1:
    <<: *node
    environment:
      <<: *environment
      RINGCACHE_NODE: node-1
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:6381:6379", "127.0.0.1:16381:16379"]
    volumes: ["node-1:/data"]

  node-2:
    <<: *node
    environment:
      <<: *environment
      RINGCACHE_NODE: node-2
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:6382:6379", "127.0.0.1:16382:16379"]
    volumes: ["node-2:/data"]

  node-3:
    <<: *node
    environment:
      <<: *environment
      RINGCACHE_NODE: node-3
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:6383:6379", "127.0.0.1:16383:16379"]
    volumes: ["node-3:/data"]

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./prometheus:/etc/prometheus:ro
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: grafana/grafana:12.1.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/ringcache/ringcache.json
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/ringcache.json:/etc/ringcache/ringcache.json:ro
    ports: ["127.0.0.1:3000:3000"]

volumes:
  nats:
  node-1:
  node-2:
  node-3:
