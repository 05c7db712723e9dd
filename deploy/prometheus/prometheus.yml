# For deploy/compose.yaml. On other machines, replace the targets by the addresses for metrics of your processes.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: triumvir-replica
    static_configs:
      - targets: [tv1:7701, tv2:7701, tv3:7701]
  # Participants that run apart from the replicas.
  - job_name: triumvir-participant
    static_configs:
      - targets: []
