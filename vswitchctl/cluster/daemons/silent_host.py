"""Report the health of a host whose daemon does not reply."""

from vswitchctl.cluster.daemons.api_errors import HostUnreachable
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.views.health import Health, HealthView, host_cause


def silent_host(host: str, error: VswitchctlError) -> HealthView:
    """Build the health report for a host whose daemon did not return a report of its own."""
    prefix = "" if isinstance(error, HostUnreachable) else f"host {host} does not reply: "
    return HealthView(
        host=host,
        kind="host",
        name=host,
        health=Health.DOWN,
        reason=prefix + error.message,
        remedy=(
            f"Check that host {host} is running and that its management network works. Then check its "
            "daemon: systemctl status vswitchctl. If the host is permanently lost, remove the host "
            f"from the topologies, and revoke its certificates with 'vswitchctl cluster remove {host}'. If "
            f"you manage the certificates by hand, run instead: vswitchctl host forget {host}"
        ),
        cause=host_cause(host),
    )
