# Monitors a three-node cluster, with the alert rules beside this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  - job_name: vikdb
    # With -tls-cert-file:
    # scheme: https
    # tls_config:
    #   ca_file: /etc/vikdb/ca.pem
    # If tokens are enforced, save the output of `vikdb token create prometheus -allow metrics` in a file that only
    # Prometheus can read:
    # authorization:
    #   credentials_file: /etc/prometheus/vikdb.token
    static_configs:
      - targets: ["192.168.1.10:8080", "192.168.1.11:8080", "192.168.1.12:8080"]
        labels:
          cluster: main
