"""The releases of vswitchctl that introduced keys of the topology file."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final


def parse_version(version: str) -> tuple[int, ...]:
    """Return the first three numbers of a version, so that versions can be compared."""
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


@dataclass(frozen=True)
class Release:
    """The oldest vswitchctl release that supports a key of the topology file.

    `message` and `remedy` are the error texts for hosts that are too old. They may contain `{keys}`,
    `{hosts}` and `{version}`.
    """

    version: str
    message: str = "the vswitchctl release on these hosts is too old to read {keys}: {hosts}"
    remedy: str = (
        "upgrade these hosts to vswitchctl {version} or later, and then apply the change again. If a host no "
        "longer exists, remove it with 'vswitchctl host forget HOST'"
    )
    needed_to_read: bool = True
    """If true, all hosts need this release. If false, only the hosts that run the topology need it.

    The default is true, because every host must be able to parse every topology.
    """
    first_use_only: bool = False
    """If true, skip the version check for topologies that already use this release's features."""


NAT: Final = Release(
    "0.2.0",
    message=(
        "these hosts run an older vswitchctl release without NAT, so their VMs could not reach the outside "
        "network: {hosts}"
    ),
    remedy="upgrade these hosts to vswitchctl {version} or later",
    needed_to_read=False,
    first_use_only=True,
)

JOINED_VMS: Final = Release(
    "0.3.0",
    message=(
        "the vswitchctl release on these hosts is too old to enforce all settings of the topology: {hosts}. "
        "The old release lacks three features: references to VMs in the form NETWORK/DOMAIN, port groups in "
        "ACL rules, and the key 'allowed' in port groups"
    ),
    remedy="upgrade these hosts to vswitchctl {version} or later, and then apply the change again",
    needed_to_read=False,
)

DHCP_LEASES: Final = Release(
    "0.4.0",
    message=(
        "the vswitchctl release on these hosts is too old to read 'dhcp.lease_time', 'dhcp.default_route' "
        "and the key 'dhcp' in port groups: {hosts}"
    ),
)
