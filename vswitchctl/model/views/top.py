"""API views of the traffic rates of ports, ACL rules, tenants and bridges (top talkers)."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import OnHost

TopBy = Literal["port", "rule", "tenant", "bridge"]


class TopView(OnHost):
    """The traffic of a port, an ACL rule, a tenant or a bridge during one measurement interval.

    The `rx` fields count traffic that entered the switch, and the `tx` fields count traffic that left the
    switch. For a rule, `rx` is the traffic that the rule matched. For a tenant, `rx` is the traffic that the
    tenant's endpoints sent. For a bridge, `rx` is the traffic that entered through any port.
    """

    name: str
    topology: str
    tenant: str = ""
    endpoint: str = Field("", description="The interface, uplink or Linux bridge to which a port leads.")
    entity: str = Field(
        "",
        description=(
            "The topology object that the traffic belongs to, such as 'links/web1:eth0--br-a' or 'acls/web'."
        ),
    )
    source: str | None = Field(
        None,
        description="The file name and line number of the object's declaration, as 'file:line', if known.",
    )
    seconds: float = Field(description="The length of the measurement interval in seconds.")
    rx_packets: int = 0
    rx_bytes: int = 0
    tx_packets: int = 0
    tx_bytes: int = 0
    dropped: int = Field(
        0,
        description="The number of packets that the port, a rate limit or the ACL rule dropped.",
    )
    rx_packets_per_second: float = 0.0
    rx_bytes_per_second: float = 0.0
    tx_packets_per_second: float = 0.0
    tx_bytes_per_second: float = 0.0
