"""The reports that hosts store about VMs and namespaces that migrate between hosts."""

from __future__ import annotations

from typing import NamedTuple


class Move(NamedTuple):
    """A host's report that a VM or namespace has migrated to another host.

    `number` counts the node's migrations, starting at 1. `base` is the bridge that the topology file linked
    the node to at that time. If the file later links the node to a different bridge, the file overrides this
    report.
    """

    host: str
    topology: str
    node: str
    number: int
    to: str
    base: str


class Arrival(NamedTuple):
    """A destination host's report that a migrating VM or namespace is arriving or has arrived.

    The network switch-over may follow this report. `ported` is true if the switch port already exists.
    `running` is true if the VM already runs on the destination host. A VM runs without a port if the daemon
    did not notice its start or migration.
    """

    host: str
    topology: str
    node: str
    ported: bool
    running: bool = False
