"""Recognise recorded traffic whose destination port changes with each use.

Conntrack cannot relate a unicast reply to a multicast request, so the reply counts as a new connection to the
client's random port. RTP and some RPC services also negotiate a new port for each use.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import Final, NamedTuple

from vswitchctl.features.acl.audit.missing_rules import Place, Service
from vswitchctl.model.document.acl import PORT_PROTOCOLS
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.similar_names import list_some

Needs = Mapping[tuple[Place, Service], Counter[str]]
"""The recorded count of each peer address, for each service that lacks a rule."""

FIRST_HIGH_PORT = 1024
FIRST_EPHEMERAL_PORT = 32768
EPHEMERAL_PORTS: Final = f"{FIRST_EPHEMERAL_PORT}-65535"
"""This range contains the client ports of Linux (ip_local_port_range) and of RFC 6335 section 6."""

MAX_SINGLE_USE: Final = 3
"""One use of a port can count several times, because each datagram of a burst may open the connection."""

MIN_CHANGING_PORTS: Final = 3
"""If a peer has used this many high ports once each, its port probably changes."""


class CoveredNeeds(NamedTuple):
    """The needs with port ranges in place of changing ports, and the warnings about those ports."""

    needs: Needs
    warnings: tuple[WarningView, ...]


def cover_changing_ports(needs: Needs) -> CoveredNeeds:
    """Replace a peer's changing ephemeral ports with their range, and warn about other changing ports.

    A rule that is stateless or overrides a specific rule gets no range, as it would allow too much.
    """
    # The rarely used high ports are grouped by place, service without its port, and peer address.
    single_uses = defaultdict[tuple[Place, Service, str], list[int]](list)
    for (place, service), counts in needs.items():
        port = service.port
        if service.protocol in PORT_PROTOCOLS and isinstance(port, int) and port >= FIRST_HIGH_PORT:
            for address, count in counts.items():
                if count <= MAX_SINGLE_USE:
                    single_uses[place, service._replace(port=None), address].append(port)
    new_needs = defaultdict(Counter[str], {need: counts.copy() for need, counts in needs.items()})
    widened = set[str]()
    uncovered = set[str]()
    for (place, service, address), ports in single_uses.items():
        traffic = f"{service.protocol} {'from' if service.direction == 'in' else 'to'} {address}"
        ephemeral = [port for port in ports if port >= FIRST_EPHEMERAL_PORT]
        if len(ephemeral) >= MIN_CHANGING_PORTS and place.stateful and not place.overrides:
            for port in ephemeral:
                count = new_needs[place, service._replace(port=port)].pop(address)
                new_needs[place, service._replace(port=EPHEMERAL_PORTS)][address] += count
            widened.add(traffic)
            if len(ports) - len(ephemeral) >= MIN_CHANGING_PORTS:
                uncovered.add(traffic)
        elif ephemeral or len(ports) >= MIN_CHANGING_PORTS:
            uncovered.add(traffic)
    warnings = _build_warnings(widened, uncovered)
    return CoveredNeeds({need: counts for need, counts in new_needs.items() if counts}, warnings)


def _build_warnings(widened: set[str], uncovered: set[str]) -> tuple[WarningView, ...]:
    """Warn about the traffic that got a port range, and about the traffic that may still need one."""
    warnings = []
    if widened:
        warnings.append(
            WarningView(
                code="ports-widened",
                message=f"The port of this traffic changes with each use: {list_some(sorted(widened))}. The "
                f"suggested rules therefore allow the ports {EPHEMERAL_PORTS}",
                remedy="Narrow the range if you know which ports the application uses, and omit it if the "
                "traffic was a port scan.",
            )
        )
    if uncovered:
        warnings.append(
            WarningView(
                code="ports-uncovered",
                message="This traffic used some high ports only once: "
                f"{list_some(sorted(uncovered))}. If its "
                "port changes with each use, the suggested rules will not allow the next use",
                remedy="In that case, replace these ports with the application's port range.",
            )
        )
    return tuple(warnings)
