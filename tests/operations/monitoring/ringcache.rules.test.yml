# Checks that each alert fires, and that none fires for a healthy cluster. Run with `promtool test rules`.
rule_files:
  - ../../../deploy/prometheus/ringcache.rules.yml
evaluation_interval: 10s

tests:
  - name: a healthy cluster, with load
    interval: 10s
    input_series: &healthy
      - { series: 'up{job="ringcache",instance="a"}', values: "1x120" }
      - { series: 'up{job="ringcache",instance="b"}', values: "1x120" }
      - { series: 'ringcache_ready{job="ringcache",instance="a"}', values: "1x120" }
      - { series: 'ringcache_ready{job="ringcache",instance="b"}', values: "1x120" }
      - { series: 'ringcache_coordinator{instance="a"}', values: "1x120" }
      - { series: 'ringcache_coordinator{instance="b"}', values: "0x120" }
      - { series: 'ringcache_coordination_connected{instance="a"}', values: "1x120" }
      - { series: 'ringcache_coordination_storing{instance="a"}', values: "1x120" }
      - { series: 'ringcache_settings_differ{instance="a",setting="eviction"}', values: "0x120" }
      - { series: 'ringcache_lease_age_seconds{instance="a"}', values: "0.5x120" }
      - { series: 'ringcache_lease_duration_seconds{instance="a"}', values: "3x120" }
      - { series: 'ringcache_table_epoch{instance="a"}', values: "7x120" }
      - { series: 'ringcache_table_epoch{instance="b"}', values: "7x120" }
      - { series: 'ringcache_cluster_unowned_partitions{instance="a"}', values: "0x120" }
      - { series: 'ringcache_cluster_under_replicated_partitions{instance="a"}', values: "0x120" }
      - { series: 'ringcache_cluster_moving_partitions{instance="a"}', values: "0x120" }
      - { series: 'ringcache_partitions_lost_total{instance="a"}', values: "0x120" }
      - { series: 'ringcache_failovers_total{instance="a"}', values: "0x120" }
      - { series: 'ringcache_peer_up{instance="a",peer="b"}', values: "1x120" }
      - { series: 'ringcache_clock_skew_seconds{instance="a",peer="b"}', values: "0.02x120" }
      - { series: 'ringcache_operations_total{instance="a",door="http",operation="get",outcome="ok"}', values: "0+1000x120" }
      - { series: 'ringcache_operations_total{instance="a",door="http",operation="get",outcome="overloaded"}', values: "0+1x120" }
      - { series: 'ringcache_operations_total{instance="a",door="http",operation="set",outcome="memory_full"}', values: "0x120" }
      - { series: 'ringcache_operation_duration_seconds_bucket{instance="a",door="http",path="local",le="0.001"}', values: "0+1000x120" }
      - { series: 'ringcache_operation_duration_seconds_bucket{instance="a",door="http",path="local",le="+Inf"}', values: "0+1000x120" }
      - { series: 'nodejs_eventloop_lag_p99_seconds{job="ringcache",instance="a"}', values: "0.012x120" }
      - { series: 'ringcache_connections_refused_total{instance="a",door="http"}', values: "7x120" }
      - { series: 'ringcache_log_dropped_total{instance="a"}', values: "7x120" }
      - { series: 'ringcache_defects_total{instance="a"}', values: "7x120" }
      - { series: 'ringcache_warnings{instance="a"}', values: "0x120" }
      - { series: 'ringcache_slow_member{instance="a",cause="cpu_limit"}', values: "0x120" }
      - { series: 'ringcache_certificate_remaining_seconds{instance="a",file="tls.crt"}', values: "1300000-10x120" }
      # 40 GB of entries that change all the time, and 50 GB free.
      - { series: 'ringcache_disk_full{instance="a"}', values: "0x120" }
      - { series: 'ringcache_disk_failed{instance="a"}', values: "0x120" }
      - { series: 'ringcache_disk_free_bytes{instance="a"}', values: "5e10x120" }
      - { series: 'ringcache_disk_used_bytes{instance="a",kind="journal"}', values: "3e10x120" }
      - { series: 'ringcache_disk_used_bytes{instance="a",kind="checkpoints"}', values: "4e10x120" }
      - { series: 'ringcache_disk_lag_seconds{instance="a"}', values: "1.5x120" }
      - { series: 'ringcache_disk_checkpoint_age_seconds{instance="a"}', values: "900000x120" }
      - { series: 'ringcache_cluster_on_one_disk_partitions{instance="a"}', values: "0x120" }
    promql_expr_test:
      - { expr: "ALERTS", eval_time: 20m, exp_samples: [] }

  - name: data loss and failed operations
    interval: 10s
    input_series:
      - { series: 'ringcache_partitions_lost_total{instance="a"}', values: "0x6 21x120" }
      - { series: 'ringcache_cluster_unowned_partitions{instance="a"}', values: "0x6 21x120" }
      - { series: 'up{job="ringcache",instance="b"}', values: "1x6 0x120" }
      - { series: 'ringcache_ready{instance="c"}', values: "1x6 0x120" }
      - { series: 'ringcache_ready{instance="getting its share"}', values: "1x6 0x120" }
      - { series: 'ringcache_cluster_moving_partitions{instance="getting its share"}', values: "0x6 9x120" }
      - { series: 'ringcache_operations_total{instance="a",outcome="ok"}', values: "0+980x120" }
      - { series: 'ringcache_operations_total{instance="a",outcome="deadline_exceeded"}', values: "0+20x120" }
      - { series: 'ringcache_disk_full{instance="a"}', values: "0x6 1x120" }
      - { series: 'ringcache_disk_failed{instance="b"}', values: "0x6 1x120" }
      - { series: 'ringcache_unsaved_age_seconds{instance="a"}', values: "0+10x120" }
      - { series: 'ringcache_unsaved_age_seconds{instance="b"}', values: "1x120" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RingcachePartitionsLost",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcachePartitionsUnowned",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheNodeDown",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheNotReady",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheOperationsFail",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheDiskFull",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheDiskFailed",severity="critical"}', value: 1 }
          - { labels: '{alertname="RingcacheEntriesUnsaved",severity="critical"}', value: 1 }
    alert_rule_test:
      - alertname: RingcacheNodeDown
        eval_time: 90s
        exp_alerts: []
      - alertname: RingcachePartitionsLost
        eval_time: 80s
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations:
              summary: "a took over partitions without their entries"
              description: "About 21 partitions restarted empty: more nodes failed at once than there are replicas."

  - name: data loss before a node's first scrape
    interval: 10s
    input_series:
      - { series: 'ringcache_partitions_lost_total{instance="a"}', values: "21x180" }
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="RingcachePartitionsLost",alertstate="firing",instance="a",severity="critical"}', value: 1 }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: [] }

  - name: a degraded cluster
    interval: 10s
    input_series:
      - { series: 'ringcache_coordination_connected{instance="a"}', values: "1x6 0x240" }
      - { series: 'ringcache_coordination_storing{instance="a"}', values: "1x6 0x240" }
      - { series: 'ringcache_settings_differ{instance="a",setting="eviction"}', values: "0x6 1x240" }
      - { series: 'ringcache_lease_age_seconds{instance="a"}', values: "0.5x6 10+10x240" }
      - { series: 'ringcache_lease_duration_seconds{instance="a"}', values: "3x240" }
      - { series: 'ringcache_cluster_under_replicated_partitions{instance="a"}', values: "0x6 64x240" }
      - { series: 'ringcache_coordinator{instance="a"}', values: "1x6 0x240" }
      - { series: 'ringcache_table_epoch{instance="a"}', values: "7x240" }
      - { series: 'ringcache_table_epoch{instance="b"}', values: "7x6 9x240" }
      - { series: 'ringcache_cluster_moving_partitions{instance="a"}', values: "0x6 3x240" }
      - { series: 'ringcache_peer_up{instance="a",peer="b"}', values: "1x6 0x240" }
      - { series: 'ringcache_suspected_addresses{instance="a"}', values: "0x6 1x240" }
      - { series: 'ringcache_clock_skew_seconds{instance="a",peer="b"}', values: "0x6 -3600x240" }
      - { series: 'ringcache_clock_skew_seconds{instance="c",peer="b"}', values: "0x6 -3600x240" }
      - { series: 'ringcache_clock_skew_seconds{instance="b",peer="a"}', values: "0x6 3600x240" }
      - { series: 'ringcache_clock_skew_seconds{instance="c",peer="a"}', values: "0x246" }
      - { series: 'ringcache_operations_total{instance="a",outcome="ok"}', values: "0+10000x240" }
      - { series: 'ringcache_operations_total{instance="a",outcome="memory_full"}', values: "0+1x240" }
      - { series: 'ringcache_operation_duration_seconds_bucket{instance="a",le="0.1"}', values: "0+900x240" }
      - { series: 'ringcache_operation_duration_seconds_bucket{instance="a",le="0.5"}', values: "0+1000x240" }
      - { series: 'ringcache_operation_duration_seconds_bucket{instance="a",le="+Inf"}', values: "0+1000x240" }
      - { series: 'nodejs_eventloop_lag_p99_seconds{job="ringcache",instance="a"}', values: "1x240" }
      - { series: 'ringcache_connections_refused_total{instance="a",door="http"}', values: "0+1x240" }
      - { series: 'ringcache_auth_failures_total{instance="a",door="http"}', values: "0+1x240" }
      - { series: 'ringcache_log_dropped_total{instance="a"}', values: "0+1x240" }
      - { series: 'ringcache_defects_total{instance="a"}', values: "0+1x240" }
      - { series: 'ringcache_buffers_clients_closed_total{instance="a"}', values: "0+1x240" }
      - { series: 'ringcache_disk_free_bytes{instance="a"}', values: "5e9x6 1e9x240" }
      - { series: 'ringcache_disk_free_bytes{instance="b"}', values: "5e9x6 4e8x240" }
      - { series: 'ringcache_disk_used_bytes{instance="a",kind="journal"}', values: "2e9x240" }
      - { series: 'ringcache_disk_used_bytes{instance="a",kind="checkpoints"}', values: "4e9x240" }
      - { series: 'ringcache_disk_used_bytes{instance="b",kind="journal"}', values: "1e8x6 9e8x240" }
      - { series: 'ringcache_disk_used_bytes{instance="b",kind="checkpoints"}', values: "1e8x240" }
      - { series: 'ringcache_disk_lag_seconds{instance="a"}', values: "1.5x6 5+10x240" }
      - { series: 'ringcache_cluster_on_one_disk_partitions{instance="a"}', values: "0x6 3x240" }
      - { series: 'ringcache_disk_attic_bytes{instance="a"}', values: "0x6 900x240" }
      - { series: 'ringcache_warnings{instance="a"}', values: "0x6 1x240" }
      - { series: 'ringcache_slow_member{instance="a",cause="paused"}', values: "0x6 1x100 stale 1x138" }
      - { series: 'ringcache_certificate_remaining_seconds{instance="a",file="tls.crt"}', values: "1209700-10x240" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RingcacheCoordinationLost",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheStoresNothing",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheSettingsDiffer",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheLeaseOld",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheUnderReplicated",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheCoordinators",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheTablesDiffer",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheMovesStuck",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcachePeerUnreachable",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheAddressSuspected",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheClockWrong",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheMemoryFull",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheSlow",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheSlowMember",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheEventLoopBlocked",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheWrongPasswords",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheConnectionsRefused",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheLogDropped",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheDefects",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheBuffersFull",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheDiskNearlyFull",severity="warning"}', value: 2 }
          - { labels: '{alertname="RingcacheAtticNotEmpty",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheDiskSlow",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheCheckpointsOld",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheOnOneDisk",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheCertificateExpiring",severity="warning"}', value: 1 }
          - { labels: '{alertname="RingcacheWarnings",severity="warning"}', value: 1 }

  - name: informational alerts
    interval: 10s
    input_series:
      - { series: 'ringcache_failovers_total{instance="a"}', values: "0x100 21x20" }
      - { series: 'ringcache_table_epoch{instance="a"}', values: "1+2x180" }
    promql_expr_test:
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RingcacheFailover",severity="info"}', value: 1 }
          - { labels: '{alertname="RingcacheTableNeverRests",severity="info"}', value: 1 }
