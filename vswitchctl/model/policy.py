"""ACLs (access control lists): rules, and groups that they name. Frozen pydantic models, no I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, create_model, model_validator

from vswitchctl.model.spellings import ANY_CASE, ONE_OR_MANY, cidr, whole

MAX_RULES, MAX_ACLS = 1000, 32
"""Rules of an ACL and ACLs of an interface: each rule has an OpenFlow priority (16 bits) of its own."""

PROTOCOLS = ("any", "tcp", "udp", "sctp", "icmp", "icmpv6")
PORT_PROTOCOLS = ("tcp", "udp", "sctp")
NUMBERED = {6: "tcp", 17: "udp", 132: "sctp"}
"""IANA protocol numbers of those with ports."""
ICMP_PROTOCOLS = ("icmp", "icmpv6")

LINK_TYPES = (130, 131, 132, 133, 134, 135, 136, 143)
"""ICMPv6 types exempt from ACLs, for no link works without them (RFC 4890 section 4.4.1): multicast listeners
(RFC 2710, 3810), router and neighbour discovery (RFC 4861)."""

UNFOLLOWED = {1: (9, 10, 17, 18), 58: (139, 140)}
"""IP protocol -> harmless ICMP types outside of connections: router discovery (RFC 1256), address masks (RFC
950), node information (RFC 4620). Conntrack calls them invalid."""


PORT_MEANT = "neither a port nor a range of ports; write 80, or 8000-8100 with the lower one first"


def _port(value: Any) -> int | str:
    text = str(whole(value)).strip()
    match = re.fullmatch(r"(\d{1,5})(?:-(\d{1,5}))?", text)
    if match is None or isinstance(value, bool):
        raise ValueError(PORT_MEANT)
    first, last = int(match[1]), int(match[2] or match[1])
    if not first <= last <= 65535:
        raise ValueError(PORT_MEANT)
    return first if first == last else f"{first}-{last}"


def _protocol(value: Any) -> int | str:
    protocol = whole(value)
    protocol = protocol.strip().lower() if isinstance(protocol, str) else NUMBERED.get(protocol, protocol)
    if protocol in PROTOCOLS or (type(protocol) is int and protocol in range(256)):
        return protocol
    raise ValueError(f"not a protocol; write {_or(PROTOCOLS)}, or a number from 0 to 255")


def _peer(value: Any) -> Any:
    """A text is an address, or 'any'."""
    if isinstance(value, list | tuple):
        raise ValueError(
            "a rule has one peer; write a rule for each, or put them into a group: {group: NAME}"
        )
    if not isinstance(value, str):
        return value
    if value.strip().lower() == "any":
        return {}
    if re.fullmatch("[A-Za-z0-9_.-]*[A-Za-z][A-Za-z0-9_.-]*", value):
        raise ValueError(f"not an address; write {{network: {value}}} or {{group: {value}}}, whichever it is")
    if re.fullmatch("[A-Za-z0-9_.-]+:[A-Za-z0-9_.:-]+", value) and re.search("[^0-9A-Fa-f:.]", value):
        raise ValueError(f'not an address; write {{interface: "{value}"}}')
    if re.fullmatch("[A-Za-z0-9_.-]*[A-Za-z][A-Za-z0-9_.-]*/.+", value):
        raise ValueError(
            f"not an address; write {{interface: {value}}} for a VM, "
            f"or {{portgroup: {value}}} for a port group"
        )
    return {"cidr": value}


def _log(value: Any) -> Any:
    if value in (True, False) and isinstance(value, bool):
        return {} if value else None
    return value


Cidr = Annotated[str, BeforeValidator(cidr)]
Port = Annotated[int | str, BeforeValidator(_port)]
Protocol = Annotated[int | str, BeforeValidator(_protocol)]


class Peer(BaseModel):
    """The other side of a rule: a subnet, network, group, interface or port group. Default: any peer."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    cidr: Cidr | None = None
    network: str | None = None
    group: str | None = None
    interface: str | None = None
    portgroup: str | None = Field(None, description="NETWORK/NAME: the NICs that are in this port group")

    @model_validator(mode="after")
    def _one(self) -> Peer:
        if len(self.named) > 1:
            raise ValueError(
                "a peer is one of cidr, network, group, interface and portgroup; write a rule for each"
            )
        return self

    @property
    def named(self) -> dict[str, str]:
        """What is given: nothing for any peer, else one key and its value."""
        given = {"cidr": self.cidr, "network": self.network, "group": self.group, "interface": self.interface}
        given["portgroup"] = self.portgroup
        return {key: value for key, value in given.items() if value is not None}


AnyPeer = Annotated[Peer, BeforeValidator(_peer)]

MOST_LINES = 1000
"""Maximum rate of a rule's log, in lines a second: as many packets as a bridge punts for a tenant."""


class Log(BaseModel):
    """A rule's log: a line for the packets that it decides about, of connections for those that open one."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    rate: int = Field(10, ge=1, le=MOST_LINES, description="lines a second, at most")


AnyLog = Annotated[Log | None, BeforeValidator(_log)]


class RuleBase(BaseModel):
    """One rule; the first one that matches decides. Directions are seen from the interface."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    description: str = ""
    direction: Annotated[Literal["in", "out"], ANY_CASE] = Field(
        description="in: towards the interface; out: from it"
    )
    action: Annotated[Literal["allow", "deny", "reject"], ANY_CASE] = Field(
        description="reject: denied, and the sender is told"
    )
    protocol: Protocol = "any"
    ports: Annotated[tuple[Port, ...], ONE_OR_MANY] = Field(
        (), description="destination ports of tcp, udp or sctp"
    )
    icmp_type: int | None = Field(None, ge=0, le=255)
    stateful: bool = Field(True, strict=True, description="false: decides about each packet by itself")
    log: AnyLog = Field(None, description="true, or {rate: lines a second}: says which packets it met")

    @model_validator(mode="after")
    def _fits(self) -> RuleBase:
        if self.ports and self.protocol not in PORT_PROTOCOLS:
            raise ValueError(f"ports without a protocol that has any; add {_or(PORT_PROTOCOLS)} as protocol")
        if self.icmp_type is not None and self.protocol not in ICMP_PROTOCOLS:
            raise ValueError(f"icmp_type of a protocol without; add {_or(ICMP_PROTOCOLS)} as protocol")
        wrong = "to" if self.direction == "in" else "from"
        if getattr(self, wrong).named:
            right = "from" if self.direction == "in" else "to"
            raise ValueError(f"'{wrong}' in a rule of direction {self.direction}; the peer is in '{right}'")
        return self

    @property
    def peer(self) -> Peer:
        """The other side of the rule: the source of what comes in, the destination of what goes out."""
        found: Peer = getattr(self, "from" if self.direction == "in" else "to")
        return found


def _or(names: tuple[str, ...]) -> str:
    return f"{', '.join(names[:-1])} or {names[-1]}"


if TYPE_CHECKING:
    Rule = RuleBase
else:
    # 'from' is a keyword of Python, so no class statement can declare it.
    Rule = create_model(
        "Rule",
        __base__=RuleBase,
        __doc__=RuleBase.__doc__,
        **{"from": (AnyPeer, Peer()), "to": (AnyPeer, Peer())},
    )
