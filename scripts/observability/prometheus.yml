# What Prometheus scrapes in the compose profile `observability`: every node, and the agent beside it.
# Data nodes can be added and removed, so the launcher lists them in the files of file_sd_configs.
global:
  scrape_interval: 5s
  scrape_timeout: 4s

scrape_configs:
  - job_name: nodes
    static_configs:
      - targets: ["edge:9400"]
      - targets: ["control-node-a1:9400", "kms-node-a1:9400", "sql-node-a1:9400", "dax-node-a1:9400", "cache-node-a1:9400", "compute-node-a1:9400"]
        labels: {zone: az-a}
      - targets: ["control-node-b1:9400", "kms-node-b1:9400", "sql-node-b1:9400", "dax-node-b1:9400", "cache-node-b1:9400", "compute-node-b1:9400"]
        labels: {zone: az-b}
      - targets: ["control-node-c1:9400", "kms-node-c1:9400", "sql-node-c1:9400", "dax-node-c1:9400", "cache-node-c1:9400", "compute-node-c1:9400"]
        labels: {zone: az-c}
    file_sd_configs:
      - files: [/etc/prometheus/targets/nodes.json]
    relabel_configs:
      - source_labels: [__address__]
        regex: "(.+):[0-9]+"
        target_label: host
  - job_name: agents
    static_configs:
      - targets: ["edge:9401"]
      - targets: ["control-node-a1:9401", "kms-node-a1:9401", "sql-node-a1:9401", "dax-node-a1:9401", "cache-node-a1:9401", "compute-node-a1:9401"]
        labels: {zone: az-a}
      - targets: ["control-node-b1:9401", "kms-node-b1:9401", "sql-node-b1:9401", "dax-node-b1:9401", "cache-node-b1:9401", "compute-node-b1:9401"]
        labels: {zone: az-b}
      - targets: ["control-node-c1:9401", "kms-node-c1:9401", "sql-node-c1:9401", "dax-node-c1:9401", "cache-node-c1:9401", "compute-node-c1:9401"]
        labels: {zone: az-c}
    file_sd_configs:
      - files: [/etc/prometheus/targets/agents.json]
    relabel_configs:
      - source_labels: [__address__]
        regex: "(.+):[0-9]+"
        target_label: host
