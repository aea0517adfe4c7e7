"""Translate a traced packet whose connection conntrack knows only by its protocol and its addresses.

That is so for protocols such as ESP, and for SCTP on a datapath that has the limit `SCTP_PORTS`.
"""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.diagnostics.tracing.translations import Translation, apply_translation
from vswitchctl.model.datapath_limits import PORTLESS_NAT, SCTP_PORTS
from vswitchctl.model.views.trace import Verdict

_ENDS = r"\(src=([\d.]+),dst=([\d.]+),sport=0,dport=0[,)]"
_ENTRY = re.compile(rf"(\w+),orig={_ENDS}.*reply={_ENDS}")
"""A pattern for a line of dpctl/dump-conntrack that has no ports."""


class Obstacle(NamedTuple):
    """The end of a traced path at a limit of the datapath. `step` is the index of the last step."""

    verdict: Verdict
    reason: str
    step: int = -1


class _Entry(NamedTuple):
    """The source and the destination address of a connection, before and after NAT."""

    before: tuple[str, str]
    after: tuple[str, str]


def _read_entries(lines: Iterable[str], protocol: str) -> Iterator[_Entry]:
    for line in lines:
        match = _ENTRY.match(line)
        if match and match[1] == protocol:
            _, source, destination, reply_source, reply_destination = match.groups()
            yield _Entry((source, destination), (reply_destination, reply_source))


def _addresses(fields: dict[str, str]) -> tuple[str, str]:
    return fields.get("nw_src", ""), fields.get("nw_dst", "")


def find_obstacle(
    fields: dict[str, str], new: Translation | None, lines: Iterable[str], datapath: str
) -> Obstacle | None:
    """Return the reason why a packet may not get the translation that the flows have for a new connection.

    `lines` lists the connections of the router's conntrack zone.
    """
    is_sctp = "sctp" in fields
    limit = SCTP_PORTS if is_sctp else PORTLESS_NAT
    because = f"because {limit.reason}; {limit.remedy}"
    wanted = _addresses(apply_translation(fields, new)) if new else None
    for entry in _read_entries(lines, "sctp" if is_sctp else fields.get("nw_proto", "")):
        source, _ = entry.before
        _, target = entry.after
        if entry.before != _addresses(fields):
            if entry.after == wanted:
                return Obstacle("dropped", f"NAT drops the packet while {source} has a connection, {because}")
        elif is_sctp and _overrides_flows(entry, new, wanted):
            reason = f"an earlier connection takes the packet to {target} with its port unchanged, {because}"
            return Obstacle("unknown", reason)
    # The trace does not know the version of Open vSwitch on other hosts.
    if is_sctp and new and new.changes_port and SCTP_PORTS.applies(datapath):
        return Obstacle("unknown", f"the port forward may leave the port unchanged, {because}")
    return None


def _overrides_flows(entry: _Entry, new: Translation | None, wanted: tuple[str, str] | None) -> bool:
    """Check whether an entry sends the packet to another address or port than the flows would."""
    if new is None:
        return True
    return new.side == "dst" and (entry.after != wanted or new.changes_port)
