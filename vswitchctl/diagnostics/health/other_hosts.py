"""Build the health report for a host whose daemon has never connected to the database."""

from vswitchctl import config_file
from vswitchctl.model.views.health import Health, HealthView, host_cause


def missing_host(host: str) -> HealthView:
    """Return a 'down' report for a declared host that has never connected to the database."""
    return HealthView(
        host=host,
        kind="host",
        name=host,
        health=Health.DOWN,
        reason=(
            f"host {host} is listed in a topology, but the daemon of that host has never connected to the "
            "database"
        ),
        remedy=f"On that host, write 'host = {host}' into {config_file.FILE}, and run: vswitchctl restart",
        cause=host_cause(host),
    )
