"""Decides the assertions of a generated document by trying each packet of each VM that could exist.

The model follows the manual, and imports nothing from vswitchctl.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from ipaddress import ip_address, ip_network
from itertools import product
from typing import NamedTuple

from tests.support.assertions.generator import (
    FLOATING_IP,
    FORWARDED_PORT,
    INSIDE_PORT,
    JOINING_HOSTS,
    NAMED_VMS,
    NAT_POOL,
    NETWORKS,
    NEXT_HOP,
)

INTERNET = ("203.0.113.5", "192.0.2.5")
FOREIGN = (*INTERNET, "203.0.113.6", "10.9.0.1", NEXT_HOP, "2001:db8::5")
LINK_LOCAL, MULTICAST = "fe80::1:2:3:4", ("224.0.0.1", "ff02::1")
CLIENT_PORT = 40000


class Service(NamedTuple):
    """The port of ICMP is 'request' or 'reply'."""

    protocol: str
    port: int | str
    is_fragment: bool = False


_CONNECTIONS = (
    *(Service("tcp", port) for port in (22, 80, 81, 2000)),
    *(Service("udp", port) for port in (53, 54)),
    Service("icmp", "request"),
)
_WHOLE = (*_CONNECTIONS, Service("icmp", "reply"), Service("gre", 0))
_PACKETS = (*_WHOLE, *(one._replace(is_fragment=True) for one in _WHOLE if one.protocol in ("tcp", "udp")))


@dataclass(eq=False)
class Actor:
    """An interface, one VM with its addresses, or the outside. `names` has the peers that name it."""

    node: str
    network: str
    names: list[dict]
    addresses: list[str] = field(default_factory=list)
    settings: dict = field(default_factory=dict)
    is_joined: bool = False
    is_further_nic: bool = False
    """True if another NIC of the VM has the addresses that the network assigns to it."""

    @property
    def is_outside(self) -> bool:
        return self.network == "wan"

    @property
    def allowed(self) -> list[str]:
        return [pair["ip"] for pair in self.settings.get("allowed", ())]


class Address(NamedTuple):
    """An address in a packet, with the endpoint that has it, or whose MAC goes with a link-local one."""

    text: str
    holder: Actor | None = None

    @property
    def version(self) -> int:
        return 6 if ":" in self.text else 4


class Path(NamedTuple):
    source: Address
    destination: Address
    seen_source: Address
    target: str
    is_forward: bool = False


@cache
def is_in(address: str, subnet: str) -> bool:
    return ip_address(address) in ip_network(subnet)


class BruteForce:
    def __init__(self, document: dict) -> None:
        self.document, self.router = document, document["routers"]["edge"]
        self.actors = [*self._declared(), *self._joined()]
        self.inside = [subnet for name in NETWORKS for subnet in document["networks"][name]["subnets"]]
        self.routes_ipv6 = len(self.router.get("routes", ())) > 1
        if "outside" in self.router:
            self.actors.append(Actor("outside", "wan", [], settings={"port_security": False}))
        self.verdict = cache(self._verdict)

    def _declared(self) -> Iterator[Actor]:
        for name, node in self.document["nodes"].items():
            for interface in node.get("interfaces", {}).values():
                addresses = [text.partition("/")[0] for text in interface["ip"]]
                yield Actor(name, interface["network"], [{"interface": f"{name}:eth0"}], addresses, interface)

    def _joined(self) -> Iterator[Actor]:
        for network, name in zip(NETWORKS, NAMED_VMS, strict=True):
            declared = self.document["networks"][network]
            for (group, settings), node, host in product(
                declared["portgroups"].items(), ("", name), JOINING_HOSTS
            ):
                names = [{"portgroup": f"{network}/{group}"}, *([{"interface": name}] if node else [])]
                addresses = [str(ip_network(subnet)[host]) for subnet in declared["subnets"]]
                assigned = next(iter(declared.get("addresses", {}).values()), None)
                is_further_nic = bool(node and assigned) and addresses != assigned
                if node or addresses != assigned:
                    yield Actor(node, network, names, addresses, settings, True, is_further_nic)

    def _parts(self, peer: dict | str) -> tuple[list[dict], list[str]]:
        """Return the names and the subnets that a peer stands for."""
        if isinstance(peer, str):
            return [], [peer]
        if "group" in peer:
            group = self.document["groups"][peer["group"]]
            return [{"interface": member} for member in group["members"]], group["addresses"]
        return [peer], self.document["networks"][peer["network"]]["subnets"] if "network" in peer else []

    def _matches_peer(self, rule: dict, remote: Address, network: str) -> bool:
        peer = rule.get("from") or rule.get("to") or "any"
        if peer == "any":
            return True
        if peer == "outside":
            is_local = remote.text in (LINK_LOCAL, *MULTICAST)
            is_inside = any(is_in(remote.text, subnet) for subnet in self.inside)
            return not is_inside and (rule["action"] != "allow" or not is_local)
        names, subnets = self._parts(peer)
        is_named = remote.holder is not None and any(name in remote.holder.names for name in names)
        if remote.text == LINK_LOCAL:
            is_named = rule["action"] != "allow" and (is_named or peer == {"network": network})
        return is_named or any(is_in(remote.text, subnet) for subnet in subnets)

    def _verdict(self, acl: str, network: str, direction: str, remote: Address, service: Service) -> str:
        """Return 'open', 'stateless' or 'tracked' if the packet passes, and else 'dropped' or 'denied'."""
        rules = [rule for rule in self.document["acls"].get(acl, ()) if rule["direction"] == direction]
        for rule in rules:
            is_stateful = rule.get("stateful", True)
            is_blind = service.is_fragment and "ports" in rule and not is_stateful
            if (
                not is_blind
                and covers(rule, service, remote.version)
                and self._matches_peer(rule, remote, network)
            ):
                if not is_stateful:
                    return "stateless" if rule["action"] == "allow" else "dropped"
                return "tracked" if rule["action"] == "allow" and service.port != "reply" else "denied"
        return "denied" if rules else "open"

    def denies_real_sender(self, sender: Actor, receiver: Actor, path: Path, service: Service) -> bool:
        """Check whether the first rule for a sender behind NAT denies it by name."""
        if sender.is_outside or path.source == path.seen_source:
            return False
        acl = "" if receiver.settings.get("audit") else next(iter(receiver.settings.get("acls", ())), "")
        for rule in self.document["acls"].get(acl, ()):
            is_blind = service.is_fragment and "ports" in rule and not rule.get("stateful", True)
            is_relevant = rule["direction"] == "in" and covers(rule, service, 4) and not is_blind
            if is_relevant and self._matches_peer(rule, path.source, receiver.network):
                return rule["action"] != "allow" and rule.get("from", "any") not in ("any", "0.0.0.0/0")
        return False

    def ruling(self, actor: Actor, direction: str, remote: Address, service: Service) -> str:
        acl = "" if actor.settings.get("audit") else next(iter(actor.settings.get("acls", ())), "")
        return self.verdict(acl, actor.network, direction, remote, service)

    def passes(self, actor: Actor, direction: str, remote: Address, service: Service) -> bool:
        return self.ruling(actor, direction, remote, service) in ("open", "stateless", "tracked")

    def connects(self, actor: Actor, direction: str, remote: Address, service: Service) -> bool:
        """Check whether the first packet and the reply pass the ACL of one end."""
        first = self.ruling(actor, direction, remote, service)
        reply = Service(service.protocol, "reply" if service.protocol == "icmp" else CLIENT_PORT)
        back = self.ruling(actor, "in" if direction == "out" else "out", remote, reply)
        if first == "stateless":
            return back in ("open", "stateless") or (back == "tracked" and service.protocol == "udp")
        return first in ("open", "tracked") and back != "dropped"

    def _sources(self, sender: Actor) -> Iterator[Address]:
        yield from (Address(text, sender) for text in (*sender.addresses, LINK_LOCAL))
        yield from map(Address, sender.allowed)
        if not sender.settings.get("port_security", True):
            yield from map(Address, (*FOREIGN, *NAT_POOL, FLOATING_IP, LINK_LOCAL))
            yield from (Address(text, actor) for actor in self.actors for text in actor.addresses)
            unused = (
                f"{prefix}{host}"
                for n in (1, 2)
                for prefix in (f"10.{n}.0.", f"fd00:{n}::")
                for host in (4, 5, 6, 7)
            )
            yield from map(Address, unused)

    def _claimed_by(self, receiver: Actor) -> list[Address]:
        """Return the addresses of its network that an endpoint without port security can take."""
        if receiver.is_outside:
            return []
        subnets = self.document["networks"][receiver.network]["subnets"]
        unused = (Address(str(ip_network(subnet)[host])) for subnet in subnets for host in (0, 1))
        usable = (*self._sources(receiver), *(() if receiver.settings.get("port_security", True) else unused))
        return [one for one in usable if any(is_in(one.text, subnet) for subnet in subnets)]

    def _answered_by(self, receiver: Actor) -> list[Address]:
        """Return the addresses for which the router finds an endpoint, although the file names no holder."""
        if receiver.is_outside or receiver.settings.get("port_security", True):
            return []
        network = self.document["networks"][receiver.network]
        taken = {*network["gateway"], f"10.{NETWORKS[receiver.network]}.0.7"}
        taken.update(*network.get("addresses", {}).values())
        taken.update(*(actor.addresses for actor in self.actors if not actor.is_joined))
        everyone = (str(address) for subnet in network["subnets"] for address in ip_network(subnet))
        return [Address(text) for text in everyone if text not in taken]

    def _is_target(self, actor: Actor | None, text: str) -> bool:
        return actor is not None and {"interface": text} in actor.names

    def _translated(self, source: Address, *, is_certain: bool) -> list[Address]:
        """Return the outside addresses that an inside packet may get."""
        pool = Address(NAT_POOL[int(ip_address(source.text)) % 2])
        if not self._is_target(source.holder, self.router["floating"][FLOATING_IP]):
            return [pool]
        # Only the first NIC of a VM has its floating IP.
        return [Address(FLOATING_IP), *([pool] if source.holder.is_joined and not is_certain else [])]

    def paths(self, sender: Actor, receiver: Actor, source: Address, *, is_certain: bool) -> Iterator[Path]:
        own = [Address(text, receiver) for text in receiver.addresses]
        direct = []
        if sender.network == receiver.network:
            broadcast = f"10.{NETWORKS[sender.network]}.0.7"
            further = map(Address, (*receiver.allowed, LINK_LOCAL, *MULTICAST, broadcast))
            further = (*further, *self._claimed_by(receiver))
            direct = [*own, *([] if is_certain else (*further, Address(LINK_LOCAL, receiver)))]
        elif source.text != LINK_LOCAL and (
            source.version == 4 or self.routes_ipv6 or not (sender.is_outside or receiver.is_outside)
        ):
            direct = list(map(Address, FOREIGN)) if receiver.is_outside else own
            direct = [*direct, *([] if is_certain else self._answered_by(receiver))]
        if source.version == 6 and sender.network != receiver.network and len(self.inside) == len(NETWORKS):
            return
        for destination in (one for one in direct if one.version == source.version):
            if source.version == 4 and receiver.is_outside:
                yield from (
                    Path(source, destination, seen, destination.text)
                    for seen in self._translated(source, is_certain=is_certain)
                )
            elif source.version == 6 or not sender.is_outside:
                yield Path(source, destination, source, destination.text)
        if (
            source.version == 4
            and "outside" in self.router
            and not (receiver.is_outside or receiver.is_further_nic)
        ):
            yield from self._nat_paths(sender, receiver, source, is_certain=is_certain)

    def _nat_paths(
        self, sender: Actor, receiver: Actor, source: Address, *, is_certain: bool
    ) -> Iterator[Path]:
        seen_sources = [source] if sender.is_outside else self._translated(source, is_certain=is_certain)
        for seen in (one for one in seen_sources if not any(is_in(one.text, net) for net in self.inside)):
            if self._is_target(receiver, self.router["floating"][FLOATING_IP]):
                yield Path(source, Address(FLOATING_IP), seen, receiver.addresses[0])
            if self._is_target(receiver, self.router["forwards"][0]["to"].rpartition(":")[0]):
                yield Path(source, Address(NAT_POOL[0]), seen, receiver.addresses[0], is_forward=True)

    def selects(self, selector: dict | str, actor: Actor, address: str) -> bool:
        if selector == "outside":
            return actor.is_outside
        names, subnets = self._parts(selector)
        if isinstance(selector, dict) and "network" in selector:
            return actor.network == selector["network"]
        return any(name in actor.names for name in names) or any(is_in(address, one) for one in subnets)

    def _is_promised(self, selector: dict | str, actor: Actor, address: str) -> bool:
        """Check whether `always` covers an address. The name of a VM means its assigned addresses."""
        if actor.is_further_nic and selector != "outside":
            names, subnets = self._parts(selector)
            if {"interface": actor.node} in names:
                return any(is_in(address, subnet) for subnet in subnets)
        return self.selects(selector, actor, address)

    def _pairs(self) -> Iterator[tuple[Actor, Actor]]:
        return ((a, b) for a, b in product(self.actors, repeat=2) if not a.node or a.node != b.node)

    def breaks_never(self, assertion: dict) -> bool:
        for sender, receiver in self._pairs():
            ends = (
                *receiver.addresses,
                *receiver.allowed,
                *(address.text for address in (*self._claimed_by(receiver), *self._answered_by(receiver))),
                *FOREIGN[: 9 * receiver.is_outside],
                f"10.{NETWORKS.get(receiver.network, 0)}.0.7",
            )
            if not any(self.selects(assertion["to"], receiver, text) for text in ends):
                continue
            sources = (
                one for one in self._sources(sender) if self.selects(assertion["from"], sender, one.text)
            )
            for path in (
                path for one in sources for path in self.paths(sender, receiver, one, is_certain=False)
            ):
                if self.selects(assertion["to"], receiver, path.target) and any(
                    self._arrives(sender, receiver, path, service)
                    for service in _asserted(assertion, _PACKETS, path.source.version)
                ):
                    return True
        return False

    def _arrives(self, sender: Actor, receiver: Actor, path: Path, service: Service) -> bool:
        is_multicast = path.target in MULTICAST or path.target.endswith(".0.7")
        sent = _as_sent(path, service)
        return (
            sent is not None
            and not (is_multicast and service.protocol == "tcp")
            and self.passes(receiver, "in", path.seen_source, service)
            and not self.denies_real_sender(sender, receiver, path, service)
            and self.passes(sender, "out", path.destination, sent)
        )

    def breaks_always(self, assertion: dict) -> bool:
        for sender, receiver in self._pairs():
            inside, selector = (
                (receiver, assertion["to"]) if sender.is_outside else (sender, assertion["from"])
            )
            has_ipv4 = any(self._is_promised(selector, inside, text) for text in inside.addresses[:1])
            internet = INTERNET if has_ipv4 else FOREIGN[-1:]
            sources, targets = (
                [
                    text
                    for text in (internet if actor.is_outside else actor.addresses)
                    if self._is_promised(selector, actor, text)
                ]
                for actor, selector in ((sender, assertion["from"]), (receiver, assertion["to"]))
            )
            cases = [
                (Address(source, None if sender.is_outside else sender), target, service)
                for source, target in product(sources, targets)
                if (":" in source) == (":" in target)
                for service in _asserted(assertion, _CONNECTIONS, Address(source).version)
            ]
            if (
                sources
                and targets
                and not (cases and all(self._works(sender, receiver, *case) for case in cases))
            ):
                return True
        return False

    def _works(self, sender: Actor, receiver: Actor, source: Address, target: str, service: Service) -> bool:
        return any(
            path.target == target
            and (sent := _as_sent(path, service))
            and self.connects(sender, "out", path.destination, sent)
            and self.connects(receiver, "in", path.seen_source, service)
            and not self.denies_real_sender(sender, receiver, path, service)
            for path in self.paths(sender, receiver, source, is_certain=True)
        )


def _as_sent(path: Path, service: Service) -> Service | None:
    if not path.is_forward:
        return service
    return service._replace(port=FORWARDED_PORT) if service[:2] == ("tcp", INSIDE_PORT) else None


def covers(keys: dict, service: Service, version: int) -> bool:
    """Check whether the keys `protocol` and `ports` of a rule or an assertion match."""
    protocol = "icmpv6" if (service.protocol, version) == ("icmp", 6) else service.protocol
    if keys.get("protocol", protocol) != protocol:
        return False
    spans = (str(port).split("-") for port in keys.get("ports", ()))
    return "ports" not in keys or any(int(span[0]) <= service.port <= int(span[-1]) for span in spans)


def _asserted(assertion: dict, services: tuple[Service, ...], version: int) -> Iterator[Service]:
    for service in services:
        if covers(assertion, service, version) and not any(
            covers(one, service, version) for one in assertion.get("except", ())
        ):
            yield service
