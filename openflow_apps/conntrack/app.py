"""Send the packets of interfaces with ACLs through conntrack, and commit or reject their connections.

`openflow_apps/acl/app.py` explains how these tables work together with the tables of the ACL rules.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import product

from openflow_apps.acl.dhcp_servers import server_flows
from openflow_apps.acl.directions import FROM, TO
from openflow_apps.acl.unfiltered import UNFILTERED
from openflow_apps.conntrack import recovered_connections
from openflow_apps.conntrack.transferred_connections import confirm_connection, confirming
from openflow_apps.icmp_arp_tcp_replies import reject
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import SERVICE, LocalLink, PortAcl, Switch, SwitchPort
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import TemplateSet, flow
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, continue_in
from vswitchctl.pipeline.registers import (
    MESH,
    NETWORK,
    OUT_PORT,
)
from vswitchctl.pipeline.tables import (
    ACL_SET_FROM,
    ACL_SET_TO,
    COMMIT_FROM,
    COMMIT_TO,
    CT_FROM,
    CT_TO,
    NEXT,
    Table,
)


def reject_outbound(packet: PacketIn) -> Iterator[PacketOut]:
    """Reply to a packet that an outbound rule rejected. The reply leaves through the ingress port."""
    reply = reject(packet.data)
    if reply is not None:
        registers = {NETWORK: packet.register(NETWORK), OUT_PORT: packet.in_port}
        yield continue_in(TO.next, reply, registers)


def reject_inbound(packet: PacketIn) -> Iterator[PacketOut]:
    """Reply to a packet that an inbound rule rejected, as if the receiver had sent the reply."""
    reply = reject(packet.data)
    if reply is not None:
        registers = {NETWORK: packet.register(NETWORK)}
        yield continue_in(FROM.next, reply, registers, in_port=packet.register(OUT_PORT))


def _service_exemption_flows(owner: Owner) -> Iterator[Flow]:
    """Yield the flows that let traffic to and from the built-in DHCP and DNS server bypass ACLs."""
    for table in (CT_FROM, CT_TO):
        yield flow(table, UNFILTERED + 1, {MESH: SERVICE}, goto=NEXT, cookie=cookie(owner))


def _local_link_flows(link: LocalLink) -> Iterator[Flow]:
    for direction in (FROM, TO):
        yield from direction.unicast_dhcp(link)


def _dhcp_server_flows(ofport: int, owner: Owner, link: LocalLink) -> Iterator[Flow]:
    for direction in (FROM, TO):
        yield from server_flows(direction, ofport, link.dhcp_peers, cookie(owner))


def _dhcp_server_parts(ports: Iterable[SwitchPort], links: Iterable[LocalLink]) -> Iterator[Part]:
    link_of = {link.tag: link for link in links if link.dhcp_peers}
    for port in ports if link_of else ():
        if port.acl is not None and port.acl.serves_dhcp:
            for tag in link_of.keys() & {member.tag for member in port.memberships}:
                inputs = port.ofport, port.acl.owner, link_of[tag]
                yield Part(("dhcp server", port.ofport, tag), inputs, _dhcp_server_flows)


_PORT_TEMPLATES = {
    (covers_in, covers_out): TemplateSet(*FROM.of_port[covers_out], *TO.of_port[covers_in])
    for covers_in, covers_out in product((False, True), (False, True))
}


def _port_flows(ofport: int, acl: PortAcl) -> Iterator[Entry]:
    templates = _PORT_TEMPLATES[acl.coverage.covers_in, acl.coverage.covers_out]
    return templates.of(cookie(acl.owner), ofport, acl.zone, acl.set)


def _port_part(port: SwitchPort) -> Part:
    return Part(port.ofport, (port.ofport, port.acl), _port_flows)


def _shared_flows(
    owner: Owner, tracked: bool, rejects_in: bool, rejects_out: bool, has_helpers: bool
) -> Iterator[Flow]:
    for direction, rejecting in ((FROM, rejects_out), (TO, rejects_in)):
        yield from direction.shared_flows(
            cookie(owner), tracked=tracked, rejecting=rejecting, has_helpers=has_helpers
        )


@dataclass(frozen=True)
class Conntrack(BuiltFromParts):
    """The app that tracks connections for the ACL rules. It adds no flows for a port without ACLs."""

    name: str = "conntrack"
    tables: tuple[Table, ...] = (CT_FROM, ACL_SET_FROM, COMMIT_FROM, CT_TO, ACL_SET_TO, COMMIT_TO)
    reads: tuple[str, ...] = (
        "owner",
        "networks",
        "ports",
        "carried",
        "services",
        "local_links",
        "has_helpers",
    )
    answers: Mapping[int, Answer] = field(
        default_factory=lambda: {
            Opcode.REJECT_SENDER: reject_outbound,
            Opcode.REJECT_RECEIVER: reject_inbound,
            Opcode.RENEWED: confirm_connection,
            Opcode.FORGOTTEN: recovered_connections.start_recovery,
            Opcode.ASKED: recovered_connections.probe_client,
        }
    )

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield the conntrack flows in groups, so that only changed ports are compiled again."""
        with_acls = [port for port in switch.ports if port.acl is not None]
        if switch.networks:
            coverages = {port.acl.coverage for port in with_acls if port.acl is not None}
            rejects_in = any(coverage.rejects_in for coverage in coverages)
            rejects_out = any(coverage.rejects_out for coverage in coverages)
            inputs = switch.owner, bool(with_acls), rejects_in, rejects_out, switch.has_helpers
            yield Part("shared", inputs, _shared_flows)
        if switch.services and with_acls:
            yield Part("services", (switch.owner,), _service_exemption_flows)
        for link in switch.local_links:
            yield Part(("local link", link.tag), (link,), _local_link_flows)
        yield from _dhcp_server_parts(with_acls, switch.local_links)
        yield Parts(with_acls, _port_part)
        # The connections of these ports are transferred to this host in a live migration.
        for port in switch.carried:
            yield Part(("carried", port.zone), (port,), confirming)


APP = Conntrack()
