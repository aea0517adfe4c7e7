"""Dump the conntrack entries of some zones (ovs-appctl dpctl/dump-conntrack)."""

from collections.abc import Callable, Collection, Iterator

from vswitchctl.errors import Unreachable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.pipeline.conntrack_text import parse_connections

MAX_SEPARATE_DUMPS = 8
"""If more than this many conntrack zones are requested, the whole table is dumped at once.

Dumping the zones separately would be slow, because the userspace datapath scans the whole table each time.
"""


def dump_connections(
    zones: Collection[int], kind: str, appctl: Callable[..., str], *, parents: bool = False
) -> Iterator[Connection]:
    """Yield the conntrack entries of the given zones.

    The result may include entries of other zones, so the caller must filter it. With `parents`, data
    connections name their control connection, and the counters are left out. Raises Unreachable or UserError
    if the dump fails.
    """
    dumps_whole_table = len(zones) > MAX_SEPARATE_DUMPS
    no_selector: list[str] = []
    selectors = [no_selector] if dumps_whole_table else [[f"zone={zone}"] for zone in sorted(zones)]
    for selector in selectors:
        text = appctl("dpctl/dump-conntrack", "-m" if parents else "-s", f"{kind}@ovs-{kind}", *selector)
        try:
            yield from parse_connections(text)
        except ValueError as error:
            raise Unreachable(
                f"cannot parse the list of connections from Open vSwitch: {error}",
                "check that vswitchctl supports this version of Open vSwitch",
            ) from error
