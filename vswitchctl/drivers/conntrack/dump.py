"""Dump the conntrack entries of some zones (ovs-appctl dpctl/dump-conntrack)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

from vswitchctl.errors import Unreachable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.pipeline.conntrack_text import parse_connections

FEW_ZONES = 8
"""Maximum number of zones that are dumped one by one: a userspace datapath walks its whole table for each."""


def connections_in(
    zones: Collection[int], kind: str, appctl: Callable[..., str], protocol: str = ""
) -> Iterator[Connection]:
    """The entries of a datapath type in these zones, and perhaps in others. protocol: '' for all.

    Raises Unreachable, UserError.
    """
    selectors = [[f"zone={zone}"] for zone in sorted(zones)] if len(zones) <= FEW_ZONES else [[]]
    for words in selectors:
        text = appctl("dpctl/dump-conntrack", "-s", f"{kind}@ovs-{kind}", *words)
        try:
            yield from parse_connections(text, protocol)
        except ValueError as error:
            raise Unreachable(
                f"cannot parse the list of connections from Open vSwitch: {error}",
                "check that vswitchctl supports this version of Open vSwitch",
            ) from error
