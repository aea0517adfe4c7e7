"""The parameters for filtering, sorting and paginating a list of OpenFlow flows."""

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
    """The options for listing OpenFlow flows. A flow is listed if it passes every given filter.

    - `bridge` defaults to all bridges that vswitchctl manages.
    - `table` is the name or number of an OpenFlow table.
    - `port` names an interface such as 'web1:eth0', a device or a link.
    - `network`, `tenant`, `acl` and `port` accept 'name' or 'topology/name'.
    - `rule` is a rule number within the selected ACL or topology object.
    - `cookie` is a number, optionally followed by '/MASK'.
    - `match` lists 'field=value' pairs. A flow is listed if it could match a packet with these values.
    - `has` lists the fields that a flow must match on. Each has the name that FlowView shows.
    - `packet` describes a complete packet in the syntax of ovs-fields(7). The flows that it hits are listed.
    - With source=diff, `packet` also lists the flows that a higher priority shadows.
    - `sort` sets the order. The value 'table' sorts by table, priority and match.
    - `window` is the number of seconds over which traffic rates are measured.
    - `after` is the pagination cursor for sort=table.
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
    has: tuple[str, ...] = ()
