"""The parameters for filtering, sorting and paginating a list of OpenFlow flows."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

FlowSource = Literal["observed", "desired", "diff"]
FlowSort = Literal["table", "packets", "bytes", "rate", "age", "none"]

DEFAULT_TRACE_LIMIT = 4000
"""The default limit on the number of packets that `vswitchctl verify` traces.

ovs-vswitchd needs a few seconds for this many traces.
"""

FlowPlace = tuple[str, int, int, bytes]
"""The sort key of a flow, also used as a pagination cursor: (bridge, table, -priority, match)."""


@dataclass(frozen=True, slots=True)
class FlowQuery:
    """A query for OpenFlow flows. A flow must match every filter that is set.

    - `bridge` defaults to all bridges of vswitchctl. `table` is a name or a number.
    - `port` is an interface such as 'web1:eth0', a device or a link.
    - `network`, `tenant`, `acl` and `port` accept a plain name or 'topology/name'.
    - `rule` is the number of a rule in `acl` or `entity`.
    - `cookie` is a number, optionally followed by '/MASK'.
    - `match` contains 'field=value' texts, and selects the flows that could match such a packet.
    - `packet` gives all headers of a packet in the syntax of ovs-fields(7), and selects the flows that the
      packet hits. Omitted headers count as absent. Flows that are shadowed by a higher priority are included
      only with source=diff.
    - `sort` sets the order. 'table' sorts by table, priority and match, and 'none' does not sort.
    - `window` is the number of seconds over which traffic rates are measured.
    - `after` is the pagination cursor for sort=table. Only flows after the cursor are returned.
    """

    bridge: str | None = None
    table: str | None = None
    topology: str | None = None
    tenant: str | None = None
    network: str | None = None
    port: str | None = None
    entity: str | None = None
    acl: str | None = None
    rule: int | None = None
    cookie: str | None = None
    match: tuple[str, ...] = ()
    packet: str | None = None
    source: FlowSource = "observed"
    sort: FlowSort = "table"
    limit: int | None = None
    window: float | None = None
    after: FlowPlace | None = None
