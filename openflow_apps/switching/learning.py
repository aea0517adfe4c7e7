"""MAC learning (FDB) by the switch itself: undeclared MACs behind Linux bridges and uplinks.

Tables l2_learning and l2_learned. A source is learned only from a port that is classified for it: an uplink,
a Linux bridge, or a link of the network's broadcast tree. So learned entries point along the tree alone, and
a frame that falls back to flooding half way cannot loop.

Duplicate MACs: where a declared MAC is attached, frames of another machine with the same MAC are noted in
l2_learned, which is never asked for a declared MAC: `macs` and `doctor` find them there
(`features/port_security/duplicate_macs.py`).

Open vSwitch limits learned flows by cookie, so each port and network has one of its own: a flood of invented
sources fills the share of its ingress port, and MACs learned elsewhere stay.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from vswitchctl import frames
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Membership, Switch, SwitchPort
from vswitchctl.pipeline.actions import copy_spec, learn, load_spec
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Template, Var
from vswitchctl.pipeline.fields import ETH_DST, ETH_SRC, GROUP_BIT, IN_PORT
from vswitchctl.pipeline.punt import PacketOut, continue_in
from vswitchctl.pipeline.registers import LEARN, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import L2_LEARNED, L2_LEARNING, NEXT, Table

INVALID, DUPLICATE, KNOWN, UNKNOWN, DEFAULT = 120, 110, 100, 10, 0
"""Priorities: invalid sources, declared ones behind a second port, declared ones, others, the rest."""

ONE_AT_A_TIME = 2
"""Limit for a single learned flow: Open vSwitch counts the one that it replaces, too."""

_GROUP_SOURCE = Template(L2_LEARNING, INVALID, {ETH_SRC: (GROUP_BIT, GROUP_BIT)})
_KNOWN_SOURCE = Template(L2_LEARNING, KNOWN, {NETWORK: Var("network"), ETH_SRC: Var("mac")}, goto=NEXT)
_LEARN_SOURCE = learn(
    L2_LEARNED,
    priority=UNKNOWN,
    # Frames from a MAC restart its ageing, frames to it do not: IEEE 802.1Q 8.8.3.
    hard_timeout=Var("ageing"),
    cookie=Var("learned"),
    limit=Var("limit"),
    specs=[copy_spec(NETWORK, NETWORK), copy_spec(ETH_SRC, ETH_DST), load_spec(IN_PORT, OUT_PORT)],
)
_LEARN = Template(
    L2_LEARNING,
    UNKNOWN,
    {NETWORK: Var("network"), LEARN: 1, IN_PORT: Var("port")},
    [_LEARN_SOURCE],
    goto=NEXT,
)
_DUPLICATE_SOURCE = Template(
    L2_LEARNING,
    DUPLICATE,
    {NETWORK: Var("network"), LEARN: 1, ETH_SRC: Var("mac")},
    [_LEARN_SOURCE],
    goto=NEXT,
)
_NOTHING_TO_LEARN = Template(L2_LEARNING, DEFAULT, {}, goto=NEXT)


def learned_cookie(port: SwitchPort, part: Membership) -> int:
    """The cookie of flows learned behind a port in one of its networks."""
    return cookie(Owner(port.owner.topology, f"{port.owner.entity}/{part.tag}"), LEARNED_RULE)


def rarp_announcement(mac: int) -> bytes:
    """A RARP request for its own address (RFC 903), which no host answers: QEMU sends the same."""
    return frames.rarp_request(mac.to_bytes(6))


def announcement(mac: int, tag: int, port: int) -> PacketOut:
    """A RARP announcement to a whole network that this MAC is behind this port, as after a live migration.

    It bypasses the ACLs of its port, which let no such frame out.
    """
    return continue_in(L2_LEARNING, rarp_announcement(mac), {NETWORK: tag, LEARN: 1}, in_port=port)


@dataclass(frozen=True)
class Learning:
    """App: MAC learning. Declared MACs are never learned, whichever port they come from."""

    name: str = "learning"
    tables: tuple[Table, ...] = (L2_LEARNING, L2_LEARNED)
    reads: tuple[str, ...] = ("owner", "macs", "networks", "ports")

    def compile(self, switch: Switch) -> Iterator[Flow]:
        """The flows that learn; learned flows are added by the switch itself."""
        if switch.networks:
            mark = cookie(switch.owner)
            yield _GROUP_SOURCE(mark)
            yield _NOTHING_TO_LEARN(mark)
        ageing = {network.tag: network.ageing for network in switch.networks}
        for port in switch.ports:
            for part in port.memberships:
                if part.learn:
                    yield _LEARN(
                        cookie(port.owner),
                        network=part.tag,
                        port=port.ofport,
                        ageing=ageing[part.tag],
                        limit=part.limit,
                        learned=learned_cookie(port, part),
                    )
        learning = {network.tag for network in switch.networks if network.learns}
        for network in switch.networks:
            if network.learns and network.gateway is not None:  # on every bridge at once, so behind no port
                yield _KNOWN_SOURCE(cookie(network.owner), network=network.tag, mac=network.gateway)
        attached = {
            (port.ofport, part.tag)
            for port in switch.ports
            if port.endpoint
            for part in port.memberships
            if not part.learn
        }
        for entry in switch.macs:
            if entry.tag in learning:
                yield _KNOWN_SOURCE(cookie(entry.owner), network=entry.tag, mac=entry.mac)
                if (entry.ofport, entry.tag) in attached:
                    yield _DUPLICATE_SOURCE(
                        cookie(entry.owner),
                        network=entry.tag,
                        mac=entry.mac,
                        ageing=ageing[entry.tag],
                        limit=ONE_AT_A_TIME,
                        learned=cookie(entry.owner, LEARNED_RULE),
                    )


APP = Learning()
