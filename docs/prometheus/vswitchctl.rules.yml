# Alert rules for vswitchctl. The page docs/how-to/monitor.md explains them.
# The rules select no particular kinds of problems, so they also cover the kinds that a later release adds.
groups:
  - name: vswitchctl
    rules:
      - alert: VswitchctlProblemDown
        expr: vswitchctl_problem{severity="down", kind!="vm-interface"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Something is down on {{ $labels.instance }}: {{ $labels.cause }}"
          description: Run 'vswitchctl status' on that host to see the reason and the remedy.

      - alert: VswitchctlProblemDegraded
        expr: vswitchctl_problem{severity!="down", kind!="vm-interface"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Something is degraded or cannot be checked on {{ $labels.instance }}: {{ $labels.cause }}"
          description: Run 'vswitchctl status' on that host to see the reason and the remedy.

      # A VM does not reply while it boots, so 'for' must be longer than the boot of your slowest VM.
      - alert: VswitchctlVmProblem
        expr: max without (severity) (vswitchctl_problem{kind="vm-interface"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The network of a VM on {{ $labels.instance }} does not work: {{ $labels.topology }}/{{ $labels.entity }}"
          description: Run 'vswitchctl status' on that host to see the reason and the remedy.

      # The other hosts say who is in maintenance, and the last scrape of a target says which host it is.
      - alert: VswitchctlHostUnreachable
        expr: >
          up{job="vswitchctl"} == 0 unless on (job, instance)
          (last_over_time(vswitchctl_host_info[7d]) and on (job, name) vswitchctl_host_in_maintenance)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: Check the host, its daemon, its certificate and the token. The page 'Targets' of Prometheus shows the error.

      - alert: VswitchctlChecksStopped
        expr: increase(vswitchctl_status_checks_total[5m]) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The daemon on {{ $labels.instance }} has stopped looking for problems"
          description: The daemon hangs or keeps restarting. Run 'journalctl -u vswitchctl' on that host.
