# Used by deploy/compose.yaml. For other setups, copy the job and use ringcache.rules.yml unchanged.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - ringcache.rules.yml

scrape_configs:
  - job_name: ringcache
    static_configs:
      - targets: ["node-1:8080", "node-2:8080", "node-3:8080"]
