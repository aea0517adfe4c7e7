"""The health checks that a host runs for the targets of port forwards."""

from typing import NamedTuple


class ProbeKey(NamedTuple):
    """Identifies a health check. Port forwards with the same target and the same `check` share one probe.

    `bridge` is the bridge that performs NAT and sends the probe. `address` and `port` belong to the target.
    """

    topology: str
    router: str
    bridge: str
    address: int
    port: int
    check: str


class TargetProbe(NamedTuple):
    """The network namespace and the TCP source ports from which this host probes a target.

    `entity` is the object that events refer to. `failed` is true if the flows treat the target as failed.
    """

    namespace: str
    source_ports: range
    entity: str
    failed: bool
