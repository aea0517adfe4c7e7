"""Ask the database which hosts the topologies use, without loading the topologies."""

from typing import Final

from vswitchctl.drivers.ovsdb.select import as_list, find_served, select
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

REPLY_TIMEOUT: Final = scaled(3.0)


def read_named_hosts(settings: Settings) -> set[str]:
    """Return the hosts on which any topology is meant to run. Raises Unreachable."""
    with Identity(settings.pki_dir).shown():
        remote = find_served(settings.database_remote(), DATABASE, REPLY_TIMEOUT).remote
        rows = select(remote, DATABASE, {"Topology": ("on",)}, REPLY_TIMEOUT)["Topology"]
    return {host for row in rows for host in as_list(row["on"])}
