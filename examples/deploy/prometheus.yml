# Scrapes the three nodes of README.md.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: poll
    static_configs:
      - targets: ["127.0.0.1:7301", "127.0.0.1:7302", "127.0.0.1:7303"]
