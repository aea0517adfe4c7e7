"""Dump the conntrack entries of some zones (ovs-appctl dpctl/dump-conntrack)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

from vswitchctl.errors import Unreachable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.pipeline.conntrack_text import parse_connections

MAX_SEPARATE_DUMPS = 8
"""The maximum number of conntrack zones that are dumped one by one.

With more zones, a single dump of the whole table is used. The reason is that the userspace datapath scans the
whole table for every dump.
"""


def dump_connections(
    zones: Collection[int], kind: str, appctl: Callable[..., str], protocol: str = ""
) -> Iterator[Connection]:
    """Yield the conntrack entries of the given zones.

    If many zones are requested, the whole table is dumped, and the caller must filter the entries. `kind` is
    the datapath type. An empty `protocol` means all protocols. Raises Unreachable or UserError if the dump
    fails.
    """
    selectors = [[f"zone={zone}"] for zone in sorted(zones)] if len(zones) <= MAX_SEPARATE_DUMPS else [[]]
    for selector in selectors:
        text = appctl("dpctl/dump-conntrack", "-s", f"{kind}@ovs-{kind}", *selector)
        try:
            yield from parse_connections(text, protocol)
        except ValueError as error:
            raise Unreachable(
                f"cannot parse the list of connections from Open vSwitch: {error}",
                "check that vswitchctl supports this version of Open vSwitch",
            ) from error
