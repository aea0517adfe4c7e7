"""Connection limits of conntrack zones on either datapath, by the commands of ovs-dpctl(8)."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from vswitchctl.errors import UserError
from vswitchctl.model.state.conntrack import ZoneCount

_LINE = re.compile(r"zone=(\d+),limit=(\d+),count=(\d+)")
"""A line of ct-get-limits: ct_dpif_format_zone_limits in lib/ct-dpif.c."""

_KERNEL_TABLE = Path("/proc/sys/net/netfilter/nf_conntrack_max")


class ZoneLimits:
    """The limits of one datapath. kind: 'netdev' or 'system'.

    Each call raises Unreachable, and UserError where the datapath refuses it.
    """

    def __init__(self, kind: str, appctl: Callable[..., str]) -> None:
        self._kind = kind
        self._datapath = f"{kind}@ovs-{kind}"
        self._appctl = appctl

    def table(self) -> int:
        """Maximum number of connections of all zones together; 0 if unknown."""
        if self._kind == "netdev":
            return int(self._appctl("dpctl/ct-get-maxconns", self._datapath))
        try:
            return int(_KERNEL_TABLE.read_text())
        except (OSError, ValueError):
            return 0

    def total(self) -> int:
        """Return the number of connections in all zones. Only the userspace datapath has this command."""
        return int(self._appctl("dpctl/ct-get-nconns", self._datapath))

    def read(self) -> dict[int, ZoneCount]:
        """Zone -> count and limit, of zones with a limit. Connections from before the limit may not count."""
        text = self._appctl("dpctl/ct-get-limits", self._datapath)
        return {int(zone): ZoneCount(int(count), int(limit)) for zone, limit, count in _LINE.findall(text)}

    def limit(self, limits: Mapping[int, int]) -> None:
        """Set the maximum number of connections by zone. Existing connections stay."""
        wanted = (f"zone={zone},limit={maximum}" for zone, maximum in sorted(limits.items()))
        if limits:
            self._appctl("dpctl/ct-set-limits", self._datapath, *wanted)

    def lift(self, zones: Collection[int]) -> None:
        """Remove the limits of these zones."""
        if zones:
            self._appctl("dpctl/ct-del-limits", self._datapath, f"zone={','.join(map(str, sorted(zones)))}")


def limits_of(kind: str, appctl: Callable[..., str]) -> dict[int, ZoneCount]:
    """As `ZoneLimits.read`; empty where the datapath does not exist or support limits. Raises Unreachable."""
    try:
        return ZoneLimits(kind, appctl).read()
    except UserError:
        return {}
