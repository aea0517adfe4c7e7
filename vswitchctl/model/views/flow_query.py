"""Queries of flows: filters, order and pagination. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

FlowSource = Literal["observed", "desired", "diff"]
FlowSort = Literal["table", "packets", "bytes", "rate", "age", "none"]

MOST_QUESTIONS = 4000
"""Default maximum of packets that `verify` proves one by one: some seconds of ovs-vswitchd."""

FlowPlace = tuple[str, int, int, bytes]
"""The cursor of a page, a flow in the order of `table`: bridge, table, priority below zero, match."""


@dataclass(frozen=True, slots=True)
class FlowQuery:
    """Every condition that is given must hold; None and () are none.

    bridge: all of ours without. table: by name or number.
    port: an end ('web1:eth0'), a device or a link.
    network, tenant, acl, port: plain, or 'topology/name'. rule: of the ACL, or of the entity the number.
    cookie: a number, with a mask behind a slash. match: 'field=value' texts; a flow fits that *would match*
    such a packet. packet: all headers of a packet, in the form of ovs-fields(7); those left out are absent. A
    flow fits that it hits, none that another of its table is always before; with source=diff, these too.
    sort: `table` is table, priority and match; `none` as they come. window: seconds to measure rates over.
    after: the cursor, with sort=table: only what stands behind this.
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
