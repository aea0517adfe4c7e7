"""Members of a network: NICs that joined it by naming it in their domain's XML. No I/O."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple
from uuid import UUID

from vswitchctl.model.topology import OWN_NAME, Network, Topology, device_name

NAME_MAX = 63
"""The longest name of an entity: model.topology.Name."""

DEFAULT_GROUP: Final = "default"
"""The port group of NICs that name none."""

_MARK: Final = b"vswnet"
"""The first six octets of the UUID of a libvirt network that is ours, its mark. Metadata of networks can be
changed by libvirt 9.7 and later alone (virNetworkSetMetadata)."""


class JoiningNic(NamedTuple):
    """A NIC of a domain on this host that names a network of a topology.

    `portgroup` is empty for the default port group. `domain` is the domain's UUID, and `name` is the domain's
    name. `problem` says why the NIC is refused if only this host knows the reason, and is otherwise empty.
    `exact_name` is the domain's name in libvirt, if `node_name` had to change that name.
    """

    topology: str
    network: str
    portgroup: str
    domain: str
    name: str
    mac: str
    problem: str = ""
    exact_name: str = ""


class Member(NamedTuple):
    """A host's report of a `JoiningNic`, with the values that were allocated once for the NIC.

    `ip` contains the NIC's addresses, such as '10.1.0.7/24', separated by spaces. `zone` and `meter` are
    numbers that no declared interface uses.

    `since` is higher for a NIC that joined later. If two members have the same MAC address or name, the first
    member keeps it. If several hosts have the domain, for example after a migration, the report of the first
    host counts. A host can forge `since`, so `intent/member_claims.py` corrects the order when the rows are
    read.

    `name_rank` is the position of the domain among the domains that have the same name in the network. The
    domain with the lowest rank has had the name longest, and the reference NETWORK/DOMAIN matches that
    domain.
    """

    host: str
    topology: str
    network: str
    portgroup: str
    domain: str
    name: str
    mac: str
    problem: str
    ip: str
    zone: int
    meter: int
    since: int
    exact_name: str = ""
    name_rank: int = 0

    @property
    def nic(self) -> JoiningNic:
        return JoiningNic(*self[1:8], self.exact_name)

    @property
    def domain_name(self) -> str:
        """Return the name of the domain as libvirt has it."""
        return self.exact_name or self.name


def effective(members: Iterable[Member]) -> list[Member]:
    """Return one report for each NIC, in a stable order.

    If several hosts report the same NIC of a domain, the function returns the earliest report.
    """
    first: dict[tuple[str, str], Member] = {}
    for member in sorted(members, key=lambda one: (one.since, one.host, one.domain, one.mac)):
        first.setdefault((member.domain, member.mac), member)
    return list(first.values())


class RefusedClaim(NamedTuple):
    """A claim of `host` on a NIC that has no effect, and the reason.

    `temporary` is true if such a claim also appears for a short time while a VM moves between hosts.
    """

    host: str
    domain: str
    name: str
    mac: str
    reason: str
    temporary: bool = False

    @property
    def text(self) -> str:
        """Return the refusal as a sentence. The MAC address is untrusted text, so it is quoted."""
        return (
            f"host '{self.host}' reports that it has NIC {self.mac!r} of VM '{self.name}' running locally, "
            f"but this claim is refused by vswitchctl: {self.reason}"
        )

    @property
    def remedy(self) -> str:
        """Return what the operator should do."""
        return (
            f"unless the VM is migrating, check whether host '{self.host}' runs a copy of the VM. If you "
            "find no copy, the host has falsely reported the VM's location. An attacker may be using a "
            "stolen host certificate"
        )


class OwnNetwork(NamedTuple):
    """A network of ours as libvirt should have it.

    bridge: the device that libvirt makes for it. mtu: of its guests' NICs. portgroups: their names, sorted.
    """

    name: str
    uuid: str
    bridge: str
    mtu: int
    portgroups: tuple[str, ...]


def libvirt_names(topology: Topology) -> Mapping[str, str]:
    """Network -> its name in libvirt, of those that are there."""
    return {name: libvirt_name(name, one) for name, one in topology.networks.items() if one.libvirt}


def libvirt_name(name: str, network: Network) -> str:
    """'libvirt: true' stands for the network's own name."""
    return name if network.libvirt in (None, OWN_NAME) else network.libvirt


def network_uuid(topology: str, network: str) -> str:
    """The UUID of a network in libvirt: our mark and a hash, as RFC 9562 section 5.8 has it (version 8)."""
    digest = hashlib.blake2b(f"{topology}/{network}".encode(), digest_size=10).digest()
    value = bytearray(_MARK + digest)
    value[6], value[8] = 0x80 | value[6] & 0x0F, 0x80 | value[8] & 0x3F
    return str(UUID(bytes=bytes(value)))


def is_ours(uuid: str) -> bool:
    """Whether a libvirt network with this UUID was made by vswitchctl."""
    return uuid.replace("-", "").startswith(_MARK.hex()) and uuid[14:15] == "8"


def network_bridge(topology: str, network: str) -> str:
    """The Linux bridge that libvirt makes for a network, and puts TAPs into until they are plugged."""
    return device_name(topology, f"vs{network}", "libvirt")


def node_name(text: str) -> str:
    """The name of a domain as that of a node."""
    name = re.sub(r"[^A-Za-z0-9_.-]", "-", text)[:NAME_MAX]
    return re.sub(r"^[^A-Za-z0-9]+", "", name) or "unnamed"
