"""Read and set the connection limits of conntrack zones with the commands of ovs-dpctl(8)."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from vswitchctl.errors import UserError
from vswitchctl.model.state.conntrack import ZoneCount

_LINE = re.compile(r"zone=(\d+),limit=(\d+),count=(\d+)")
"""This pattern matches an output line of ct-get-limits (ct_dpif_format_zone_limits in lib/ct-dpif.c)."""

_KERNEL_TABLE = Path("/proc/sys/net/netfilter/nf_conntrack_max")


class ZoneLimits:
    """The connection limits of the conntrack zones of one datapath.

    `kind` is the datapath type, 'netdev' or 'system'. The methods raise Unreachable if ovs-vswitchd does not
    reply, and UserError if the datapath refuses a command.
    """

    def __init__(self, kind: str, appctl: Callable[..., str]) -> None:
        self._kind = kind
        self._datapath = f"{kind}@ovs-{kind}"
        self._appctl = appctl

    def table(self) -> int:
        """Return the capacity of the whole conntrack table, or 0 if the capacity is unknown."""
        if self._kind == "netdev":
            return int(self._appctl("dpctl/ct-get-maxconns", self._datapath))
        try:
            return int(_KERNEL_TABLE.read_text())
        except (OSError, ValueError):
            return 0

    def total(self) -> int:
        """Return the total number of conntrack entries. This works only on the userspace datapath."""
        return int(self._appctl("dpctl/ct-get-nconns", self._datapath))

    def read(self) -> dict[int, ZoneCount]:
        """Return the connection count and the limit of each zone that has a limit.

        The count may omit connections that were opened before the limit was set.
        """
        text = self._appctl("dpctl/ct-get-limits", self._datapath)
        return {int(zone): ZoneCount(int(count), int(limit)) for zone, limit, count in _LINE.findall(text)}

    def limit(self, limits: Mapping[int, int]) -> None:
        """Set the maximum number of connections for each given zone, without closing any connection."""
        arguments = (f"zone={zone},limit={maximum}" for zone, maximum in sorted(limits.items()))
        if limits:
            self._appctl("dpctl/ct-set-limits", self._datapath, *arguments)

    def lift(self, zones: Collection[int]) -> None:
        """Remove the connection limits of the given zones."""
        if zones:
            self._appctl("dpctl/ct-del-limits", self._datapath, f"zone={','.join(map(str, sorted(zones)))}")


def read_zone_limits(kind: str, appctl: Callable[..., str]) -> dict[int, ZoneCount]:
    """Return the connection count and the limit of each zone that has a limit.

    The result is empty if the datapath does not exist or does not support limits. Raises Unreachable if
    ovs-vswitchd does not reply.
    """
    try:
        return ZoneLimits(kind, appctl).read()
    except UserError:
        return {}
