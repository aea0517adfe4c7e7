"""The models of access control list (ACL) rules, and of the groups that the rules refer to."""

import re
from typing import TYPE_CHECKING, Annotated, Any, Literal

from pydantic import BeforeValidator, StrictBool, create_model, model_validator

from vswitchctl.model.document import patterns
from vswitchctl.model.document.declaration import Quantity, key
from vswitchctl.model.document.dns_names import DnsName
from vswitchctl.model.document.invalid_value import InvalidValue
from vswitchctl.model.document.spellings import ANY_CASE, ONE_OR_MANY, cidr, whole
from vswitchctl.model.document.value_types import (
    ClosedModel,
    EndText,
    Entity,
    names_joined_vm,
)
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOLS_WITH_PORTS
from vswitchctl.runtime.differences import without_none

# These limits exist because each rule needs its own OpenFlow priority, and a priority has only 16 bits.
MAX_RULES = 1000
"""The maximum number of rules per ACL."""
MAX_ACLS = 32
"""The maximum number of ACLs per interface."""

PROTOCOLS = ("any", "tcp", "udp", "sctp", "icmp", "icmpv6")
PORT_PROTOCOLS = tuple(PROTOCOLS_WITH_PORTS)
NUMBERED = {number: name for name, number in PROTOCOLS_WITH_PORTS.items()}
"""The names of the IP protocols that use ports, indexed by IANA protocol number."""
ICMP_PROTOCOLS = ("icmp", "icmpv6")

# These ICMPv6 types are exempt from ACLs on the local link, because IPv6 cannot work without them.
# See RFC 4890 section 4.4.1.
MLD_TYPES = (130, 131, 132, 143)
"""The types of multicast listener discovery (RFC 2710, RFC 3810)."""
ND_TYPES = (133, 134, 135, 136)
"""The types of router and neighbour discovery (RFC 4861)."""

UNFOLLOWED: dict[int, tuple[int, ...]] = {ICMP: (9, 10, 17, 18), ICMPV6: (139, 140)}
"""The harmless ICMP and ICMPv6 types that conntrack marks as invalid, by IP protocol number.

They are router discovery (RFC 1256), address mask (RFC 950) and node information (RFC 4620).
"""


PORT_MEANT = (
    "not a port or a range of ports",
    "write a port such as 80, or a range such as 8000-8100 with the lower port first",
)


def _parse_port(value: Any) -> int | str:
    text = str(whole(value)).strip()
    match = re.fullmatch(r"(?P<first>\d{1,5})(?:-(?P<last>\d{1,5}))?", text)
    if match is None or isinstance(value, bool):
        raise InvalidValue(*PORT_MEANT)
    first = int(match["first"])
    last = int(match["last"] or match["first"])
    if not first <= last <= 65535:
        raise InvalidValue(*PORT_MEANT)
    return first if first == last else f"{first}-{last}"


def _parse_protocol(value: Any) -> int | str:
    protocol: int | str = whole(value)
    if isinstance(protocol, str):
        protocol = protocol.strip().lower()
    elif isinstance(protocol, int):
        protocol = NUMBERED.get(protocol, protocol)
    if protocol in PROTOCOLS or (type(protocol) is int and protocol in range(256)):
        return protocol
    raise InvalidValue("not a protocol", f"write {_join_with_or(PROTOCOLS)}, or a number from 0 to 255")


def expand_peer(value: Any) -> Any:
    """Expand the short form of an ACL rule's source or destination to a mapping.

    For example, '10.1.0.0/24' becomes {'cidr': '10.1.0.0/24'}, 'outside' becomes {'outside': True}, and
    'any' becomes {}.
    """
    if isinstance(value, list | tuple):
        raise InvalidValue(
            "a rule can have only one peer",
            "write a separate rule for each peer, or put the peers into a group and write {group: NAME}",
        )
    if not isinstance(value, str):
        return value
    if value.strip().lower() == "any":
        return {}
    if value.strip().lower() == "outside":
        return {"outside": True}
    _refuse_plain_name(value)
    return {"cidr": value}


# These patterns recognise the names that users write by mistake in place of an address.
_DNS_NAME = r"(\*|[A-Za-z0-9_-]+)(\.[A-Za-z0-9_-]+)*\.[A-Za-z]{2,}\.?"  # *.example.net
_NETWORK_OR_GROUP = "[A-Za-z0-9_.-]*[A-Za-z][A-Za-z0-9_.-]*"  # red-web
_NODE_AND_INTERFACE = "[A-Za-z0-9_.-]+:[A-Za-z0-9_.:-]+"  # web1:eth0
_NETWORK_AND_MEMBER = f"{_NETWORK_OR_GROUP}/.+"  # red-web/web1
_NON_IPV6_CHARACTER = "[^0-9A-Fa-f:.]"


def _refuse_plain_name(value: str) -> None:
    """Raise ValueError with the correct spelling if a peer looks like a name instead of an address."""
    if re.fullmatch(_DNS_NAME, value):
        raise InvalidValue(
            "a plain value for an ACL peer must be an IP address or subnet",
            "to match a DNS name, write "
            f'{{dns: "{value}"}}. To match a network or a group, write {{network: NAME}} or {{group: NAME}}',
        )
    if re.fullmatch(_NETWORK_OR_GROUP, value):
        raise InvalidValue(
            "a plain value for an ACL peer must be an IP address or subnet",
            f"to match a network, write {{network: {value}}}. To match a group, write {{group: {value}}}",
        )
    if re.fullmatch(_NODE_AND_INTERFACE, value) and re.search(_NON_IPV6_CHARACTER, value):
        raise InvalidValue(
            "a plain value for an ACL peer must be an IP address or subnet",
            f'to match an interface, write {{interface: "{value}"}}',
        )
    if re.fullmatch(_NETWORK_AND_MEMBER, value):
        raise InvalidValue(
            "a plain value for an ACL peer must be an IP address or subnet",
            f"write {{interface: {value}}} for a VM, or {{portgroup: {value}}} for a port group",
        )


def _expand_log(value: Any) -> Any:
    if isinstance(value, bool):
        return {} if value else None
    return value


Cidr = Annotated[str, BeforeValidator(cidr)]
Port = Annotated[int | str, BeforeValidator(_parse_port)]
Protocol = Annotated[int | str, BeforeValidator(_parse_protocol)]


class Peer(ClosedModel):
    """A peer is the other side of the traffic that an ACL rule matches.

    Set at most one key. Default: any peer.
    """

    cidr: Cidr | None = key(
        None,
        schema=patterns.either(patterns.CIDR, {"type": "null"}),
        description="The IP address or subnet that the ACL rule matches, such as 10.1.0.0/24.",
    )
    network: str | None = key(
        None, description="The name of a network. The ACL rule matches the subnets of that network."
    )
    group: str | None = key(
        None,
        description="The name of a group. The ACL rule matches the interfaces and addresses in that group.",
    )
    interface: str | None = key(
        None,
        since="0.3.0",
        since_if=names_joined_vm,
        description=(
            "The interface that the ACL rule matches. Write 'node:interface', or NETWORK/DOMAIN for a "
            "VM that joins a network through libvirt."
        ),
    )
    portgroup: str | None = key(
        None,
        since="0.3.0",
        exclude_if=None,
        description="The port group whose NICs the ACL rule matches. Write the port group as NETWORK/NAME.",
    )
    dns: Annotated[tuple[DnsName, ...], ONE_OR_MANY] | None = key(
        None,
        since="0.9.0",
        examples=[["updates.example.org", "*.example.net"]],
        description=(
            "DNS names, for an outbound 'allow' rule. The rule matches the addresses that the network's DNS "
            "service has returned for these names. The wildcard *.example.net stands for all names below "
            "example.net."
        ),
    )
    outside: StrictBool = key(
        False,
        since="0.10.0",
        description=(
            "If true, the ACL rule matches every address that is not in an inside subnet of the topology. "
            "You can also write the plain word 'outside' as the peer. Default: false."
        ),
    )

    @model_validator(mode="after")
    def _require_single_key(self) -> Peer:
        if self.dns == ():
            raise InvalidValue("the list 'dns' is empty", "add a name, or delete the rule")
        if len(self.named) > 1:
            raise InvalidValue(
                "a peer can have only one of the keys cidr, network, group, interface, portgroup, dns and "
                "outside",
                "write a separate rule for each peer",
            )
        return self

    @property
    def named(self) -> dict[str, str]:
        """Return what the ACL peer matches, such as {'network': 'red-web'}, or {} for any peer."""
        values_by_key = {
            "cidr": self.cidr,
            "network": self.network,
            "group": self.group,
            "interface": self.interface,
            "portgroup": self.portgroup,
            "dns": ", ".join(self.dns) if self.dns else None,
            "outside": "outside" if self.outside else None,
        }
        return without_none(values_by_key)


AnyPeer = Annotated[Peer, BeforeValidator(expand_peer)]

MAX_LOG_RATE = 1000
"""The maximum log rate of an ACL rule, in lines per second.

The value equals a tenant's packet-in rate limit, because each log line needs one packet-in message.
"""


class Log(ClosedModel):
    """The logging settings of an ACL rule.

    The daemon logs each packet that the rule matches. For an allowed connection, the daemon logs only the
    packets that open the connection.
    """

    rate: Annotated[int, Quantity("a log rate", "lines per second")] = key(
        10,
        ge=1,
        le=MAX_LOG_RATE,
        description="The maximum number of log lines per second for the rule. Default: 10.",
    )


AnyLog = Annotated[Log | None, BeforeValidator(_expand_log)]


class RuleBase(ClosedModel):
    """An ACL rule.

    The first rule that matches a packet determines whether the packet is allowed. A rule with `direction: in`
    matches packets that go to the interface that has the ACL. A rule with `direction: out` matches packets
    that come from the interface that has the ACL.
    """

    description: str = key("", description="A free-text comment, which does not affect the network.")
    direction: Annotated[Literal["in", "out"], ANY_CASE] = key(
        placeholder="in",
        description=(
            "The direction of the traffic: 'in' matches traffic to the interface, and 'out' matches "
            "traffic from the interface."
        ),
    )
    action: Annotated[Literal["allow", "deny", "reject"], ANY_CASE] = key(
        placeholder="allow",
        description=(
            "The action for matching packets. 'allow' forwards the packet, and 'deny' drops the packet. "
            "'reject' drops the packet and sends a TCP reset or an ICMP error to the sender."
        ),
    )
    protocol: Protocol = key(
        "any",
        schema=patterns.either(patterns.any_case(*PROTOCOLS), patterns.integer(0, 255)),
        examples=["tcp", 47],
        description=(
            "The protocol to match: any, tcp, udp, sctp, icmp, icmpv6, or an IP protocol number from 0 to "
            "255. Default: any."
        ),
    )
    ports: Annotated[tuple[Port, ...], ONE_OR_MANY] = key(
        (),
        schema=patterns.PORT,
        examples=[[80, 443, "8000-8100"]],
        description=(
            "The destination ports and port ranges to match, such as [80, 8000-8100]. The protocol must be "
            "tcp, udp or sctp. Default: all ports."
        ),
    )
    icmp_type: Annotated[int | None, Quantity("an ICMP type")] = key(
        None,
        ge=0,
        le=255,
        description=(
            "The ICMP type to match, such as 8 for an echo request. The protocol must be icmp or icmpv6. "
            "Default: all types."
        ),
    )
    stateful: bool = key(
        True,
        strict=True,
        description=(
            "If true, the rule tracks connections, so replies need no rule of their own. If false, the "
            "rule checks each packet separately. Default: true."
        ),
    )
    log: AnyLog = key(
        None,
        accepts_boolean=True,
        schema=patterns.or_model(patterns.BOOLEAN, "Log"),
        examples=[True, {"rate": 10}],
        description=(
            "If true, the daemon logs the packets that the rule matches, at up to 10 lines per second. "
            "Write {rate: 50} to set another number of lines per second. Default: false."
        ),
    )

    @model_validator(mode="after")
    def _check_keys_agree(self) -> RuleBase:
        if self.ports and self.protocol not in PORT_PROTOCOLS:
            raise InvalidValue(
                "the rule has 'ports', but no protocol that uses ports",
                f"set 'protocol' to {_join_with_or(PORT_PROTOCOLS)}",
            )
        if self.icmp_type is not None and self.protocol not in ICMP_PROTOCOLS:
            raise InvalidValue(
                "the rule has 'icmp_type', but the protocol is not ICMP",
                f"set 'protocol' to {_join_with_or(ICMP_PROTOCOLS)}",
            )
        forbidden_key = "to" if self.direction == "in" else "from"
        if getattr(self, forbidden_key).named:
            peer_key = "from" if self.direction == "in" else "to"
            raise InvalidValue(
                f"the key '{forbidden_key}' is not allowed in a rule with direction '{self.direction}'",
                f"name the peer with the key '{peer_key}'",
            )
        allows_outbound_connections = self.direction == "out" and self.action == "allow" and self.stateful
        if self.peer.dns and not allows_outbound_connections:
            raise InvalidValue(
                "the peer 'dns' works only in a stateful rule with 'direction: out' and 'action: allow', "
                "because the switch knows only the addresses that were looked up",
                "allow the names that the interface needs, or name the peer by its address",
            )
        return self

    @property
    def peer(self) -> Peer:
        """Return the source of an inbound rule, or the destination of an outbound rule."""
        peer: Peer = getattr(self, "from" if self.direction == "in" else "to")
        return peer

    @property
    def matches_all(self) -> bool:
        """Check whether the rule matches every IP packet of its direction."""
        return self.protocol == "any" and not self.peer.named


def _join_with_or(names: tuple[str, ...]) -> str:
    return f"{', '.join(names[:-1])} or {names[-1]}"


if TYPE_CHECKING:
    Rule = RuleBase
else:
    # The model is created dynamically, because its field name 'from' is a Python keyword.
    Rule = create_model(
        "Rule",
        __base__=RuleBase,
        __doc__=RuleBase.__doc__,
        **{
            "from": (
                AnyPeer,
                key(
                    Peer(),
                    schema=patterns.PEER,
                    description="The source that an 'in' rule matches. Default: any.",
                ),
            ),
            "to": (
                AnyPeer,
                key(
                    Peer(),
                    schema=patterns.PEER,
                    description="The destination that an 'out' rule matches. Default: any.",
                ),
            ),
        },
    )


class Group(Entity):
    """A group is a named list of IP addresses or endpoints.

    All endpoints in a group must belong to the same tenant. ACL rules can use the group as a peer.
    """

    members: Annotated[tuple[EndText, ...], ONE_OR_MANY] = key(
        (),
        since="0.3.0",
        since_if=names_joined_vm,
        description=(
            "The interfaces in the group, each as 'node:interface', or as NETWORK/DOMAIN for a VM that "
            "joins a network through libvirt. Default: none."
        ),
    )
    addresses: Annotated[tuple[Cidr, ...], ONE_OR_MANY] = key(
        (),
        schema=patterns.CIDR,
        examples=[["10.9.0.0/16", "192.0.2.7"]],
        description="The IP addresses and subnets in the group. Default: none.",
    )
