"""Read and set the connection limits of conntrack zones with the commands of ovs-dpctl(8)."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path

from vswitchctl.drivers.ovsdb.zone_limits import StoredLimits
from vswitchctl.errors import UserError
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.runtime.differences import new_or_changed

ZONES_PER_COMMAND = 250
"""One command names at most this many zones.

The kernel's reply must fit into one page, with 12 bytes for each zone (ovs_ct_limit_cmd_reply_start in
net/openvswitch/conntrack.c). A request for more than 5,460 zones aborts ovs-vswitchd (nl_msg_end_nested in
lib/netlink.c).
"""

_LINE = re.compile(r"zone=(\d+),limit=(\d+),count=(\d+)")
"""This pattern matches an output line of ct-get-limits (ct_dpif_format_zone_limits in lib/ct-dpif.c)."""

_KERNEL_SETTINGS = Path("/proc/sys/net/netfilter")


class ZoneLimits:
    """The connection limits of the conntrack zones of one datapath.

    `kind` is the datapath type, 'netdev' or 'system'. The methods raise Unreachable if ovs-vswitchd does not
    reply, and UserError if the datapath refuses a command.
    """

    def __init__(self, kind: str, appctl: Callable[..., str], stored: StoredLimits | None = None) -> None:
        self._kind = kind
        self._stored = stored
        self._datapath = f"{kind}@ovs-{kind}"
        self._appctl = appctl

    def table(self) -> int:
        """Return the capacity of the whole conntrack table, or 0 if the capacity is unknown."""
        if self._kind == "netdev":
            return int(self._appctl("dpctl/ct-get-maxconns", self._datapath))
        return _read_kernel_number("nf_conntrack_max")

    def total(self) -> int:
        """Return the total number of conntrack entries."""
        if self._kind == "netdev":
            return int(self._appctl("dpctl/ct-get-nconns", self._datapath))
        return _read_kernel_number("nf_conntrack_count")

    def read(self, zones: Collection[int]) -> dict[int, ZoneCount]:
        """Return the connection count and the limit of the given zones. The limit 0 means none.

        The count includes only connections that were opened while the zone had a limit.
        """
        counts = {}
        for group in _groups(zones):
            output = self._appctl("dpctl/ct-get-limits", self._datapath, _zone_list(group))
            for zone, limit, count in _LINE.findall(output):
                counts[int(zone)] = ZoneCount(int(count), int(limit))
        return counts

    def replace(self, old: Mapping[int, int], new: Mapping[int, int]) -> None:
        """Change the limits from `old` to `new`, through the database if another program has limits there."""
        try:
            self.limit(new_or_changed(old, new))
            self.lift(old.keys() - new.keys())
        except UserError:
            if self._stored is None or not self._stored.replace(self._kind, old, new):
                raise

    def limit(self, limits: Mapping[int, int]) -> None:
        """Set the maximum number of connections for each given zone, without closing any connection."""
        for group in _groups(limits):
            arguments = (f"zone={zone},limit={limits[zone]}" for zone in group)
            self._appctl("dpctl/ct-set-limits", self._datapath, *arguments)

    def lift(self, zones: Collection[int]) -> None:
        """Remove the connection limits of the given zones."""
        for group in _groups(zones):
            self._appctl("dpctl/ct-del-limits", self._datapath, _zone_list(group))


def read_zone_limits(kind: str, appctl: Callable[..., str], zones: Collection[int]) -> dict[int, ZoneCount]:
    """Return the connection count and the limit of each given zone that has a limit.

    The result is empty if the datapath does not exist or does not support limits, which `doctor` reports.
    Raises Unreachable if ovs-vswitchd does not reply.
    """
    try:
        return {zone: count for zone, count in ZoneLimits(kind, appctl).read(zones).items() if count.most}
    except UserError:
        return {}


def _groups(zones: Collection[int]) -> Iterator[list[int]]:
    ordered = sorted(zones)
    for start in range(0, len(ordered), ZONES_PER_COMMAND):
        yield ordered[start : start + ZONES_PER_COMMAND]


def _zone_list(zones: list[int]) -> str:
    return f"zone={','.join(map(str, zones))}"


def _read_kernel_number(name: str) -> int:
    try:
        return int((_KERNEL_SETTINGS / name).read_text())
    except OSError, ValueError:  # The module nf_conntrack is not loaded.
        return 0
