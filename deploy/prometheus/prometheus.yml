# Scrapes `orc dev --nodes 3` on this machine. docs/integrations/prometheus.md shows how to scrape other
# clusters, and how to add a token and TLS.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # One job for each cluster, named `orc` or `orc-NAME`, with every node as a target.
  - job_name: orc
    static_configs:
      - targets: ["127.0.0.1:7420", "127.0.0.1:7421", "127.0.0.1:7422"]
