"""API views for the recovery of VMs after the death of a host."""

from pydantic import Field

from vswitchctl.model.views.common import View


class LivenessView(View):
    """Says whether the queried host sees a sign of life from another host."""

    name: str = Field(description="The name of the observed host.")
    seen: bool = Field(description="True if the queried host sees the observed host's daemon or heartbeats.")
    evidence: str = Field("", description="The sign of life. Empty if the observed host is not seen.")


class ReleasedNic(View):
    """A NIC whose MAC address is free for a new VM."""

    topology: str
    network: str
    mac: str
    addresses: tuple[str, ...] = Field(description="The IP addresses that stay reserved for the MAC address.")


class ReleaseView(View):
    """The released NICs of a VM that was lost with its host."""

    domain: str = Field(description="The name of the VM in libvirt, or empty if a MAC address was given.")
    uuid: str
    nics: tuple[ReleasedNic, ...]
