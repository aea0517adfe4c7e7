# Recording rules for the traffic of the last 30 days. The page docs/how-to/account-for-traffic.md explains them.
groups:
  - name: vswitchctl-usage
    # Each evaluation reads the samples of a month.
    interval: 1h
    rules:
      - record: node:vswitchctl_bytes:30d
        expr: >
          sum by (topology, tenant, tenant_id, node, direction) (
            max without (instance, job) (max_over_time(vswitchctl_interface_bytes_total[30d]))
              - max without (instance, job) (max_over_time(vswitchctl_interface_bytes_total[7d] offset 30d))
            or max without (instance, job) (max_over_time(vswitchctl_interface_bytes_total[30d]))
          )

      - record: node:vswitchctl_outside_bytes:30d
        expr: >
          sum by (topology, tenant, tenant_id, node, direction) (
            max without (instance, job) (max_over_time(vswitchctl_interface_outside_bytes_total[30d]))
              - max without (instance, job) (max_over_time(vswitchctl_interface_outside_bytes_total[7d] offset 30d))
            or max without (instance, job) (max_over_time(vswitchctl_interface_outside_bytes_total[30d]))
          )

      - record: tenant:vswitchctl_bytes:30d
        expr: sum without (node) (node:vswitchctl_bytes:30d)

      - record: tenant:vswitchctl_outside_bytes:30d
        expr: sum without (node) (node:vswitchctl_outside_bytes:30d)
