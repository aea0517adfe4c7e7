# A Prometheus configuration for vswitchctl. The page docs/how-to/monitor.md explains it.
# Relative paths start at the directory of this file.
rule_files:
  - vswitchctl.rules.yml
  - vswitchctl.usage.yml

scrape_configs:
  # The alert VswitchctlHostUnreachable selects this job by its name.
  - job_name: vswitchctl
    scrape_interval: 15s
    scrape_timeout: 12s
    scheme: https
    tls_config:
      ca_file: vswitchctl-ca.crt
    authorization:
      credentials_file: vswitchctl.token
    static_configs:
      # List the setting api_listen of every host.
      - targets:
          - 192.0.2.10:8443
