"""Derives from the documents what routing, ACLs, NAT and mirrors must do with pings and TCP connections."""

from collections.abc import Iterator, Sequence
from ipaddress import ip_address, ip_network
from random import Random
from typing import NamedTuple

from tests.support.soak.documents import OUTSIDE, PORTS
from tests.support.soak.endpoints import Endpoint

PING = 0
"""A probe with this port is a ping."""

BLOCKED, DELIVERED = "blocked", "delivered"
"""The results of a ping. A TCP connection is blocked, or its result is the reply of `tcp_servers`."""

FOREIGN_SHARE = 0.3
"""An endpoint pings this share of the addresses to which it has no path, such as those of other tenants."""


class Probe(NamedTuple):
    """A probe with its acceptable results. A probe without a source comes from the physical LAN."""

    source: Endpoint | None
    address: str
    port: int
    results: frozenset[str]
    target: Endpoint | None = None
    is_mirrored: bool | None = None
    """Whether the sensor must get a copy. None means that this is not checked."""

    def __str__(self) -> str:
        destination = self.address if self.port == PING else f"{self.address}:{self.port}"
        return f"{self.source or 'outside'} -> {destination}" + (f" ({self.target})" if self.target else "")


class ExpectedTraffic:
    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self._endpoints = [end for end in endpoints if end.ip]
        self._active = [end for end in self._endpoints if end.tap or not end.vm]

    def probes(self, documents: Sequence[dict], rng: Random) -> Iterator[Probe]:
        addresses = sorted({end.ip for end in self._active})
        for source in (end for end in self._active if not end.vm):
            for address in (address for address in addresses if address != source.ip):
                if target := self._find_target(source, address):
                    yield from (self._to_endpoint(source, target, port) for port in _ports_of(target))
                elif rng.random() < FOREIGN_SHARE:
                    yield Probe(source, address, PING, frozenset([BLOCKED]))
            yield self._to_outside(source)
        for document in documents:
            for router in document["routers"].values():
                yield from self._from_outside(document, router)

    def _find_target(self, source: Endpoint, address: str) -> Endpoint | None:
        networks = _router_of(source).get("networks", [source.network])
        reachable = (
            end for end in self._active if end.document is source.document and end.network in networks
        )
        return next((end for end in reachable if end.ip == address), None)

    def _to_endpoint(self, source: Endpoint, target: Endpoint, port: int) -> Probe:
        may_leave = self._permits(source, "out", target.ip, port)
        result = self._arrival(target, source.ip, port) if may_leave else BLOCKED
        is_mirrored = _mirrors(source, "out") or (result != BLOCKED and _mirrors(target, "in"))
        return Probe(
            source, target.ip, port, frozenset([result]), target, is_mirrored if port == PING else None
        )

    def _to_outside(self, source: Endpoint) -> Probe:
        router, port = _router_of(source), PORTS[0]
        floating = (address for address, to in router.get("floating", {}).items() if source.is_called(to))
        outer_address = next(floating, router.get("nat"))
        passes = outer_address and self._permits(source, "out", OUTSIDE, port)
        return Probe(source, OUTSIDE, port, frozenset([f"outside {outer_address}" if passes else BLOCKED]))

    def _from_outside(self, document: dict, router: dict) -> Iterator[Probe]:
        def find(reference):
            return next(
                (end for end in self._active if end.document is document and end.is_called(reference)), None
            )

        for address, reference in router.get("floating", {}).items():
            if target := find(reference):
                for port in _ports_of(target):
                    yield Probe(
                        None, address, port, frozenset([self._arrival(target, OUTSIDE, port)]), target
                    )
            else:
                yield Probe(None, address, PING, frozenset([BLOCKED]))
        for forward in router.get("forwards", ()):
            targets = (to.rpartition(":") for to in forward["to"])
            results = frozenset(self._arrival(find(name), OUTSIDE, int(port)) for name, _, port in targets)
            yield from [Probe(None, router["nat"], int(forward["port"]), results)] * len(forward["to"])

    def _arrival(self, target: Endpoint, client: str, port: int) -> str:
        """Return the result of a probe from the address `client` that has reached the target's ACLs."""
        if not self._permits(target, "in", client, port):
            return BLOCKED
        return DELIVERED if port == PING else f"{target.node} {client}"

    def _permits(self, end: Endpoint, direction: str, peer: str, port: int) -> bool:
        """Evaluate an endpoint's ACLs. The first matching rule decides, and no rules allow everything."""
        acls = (end.document["acls"][name] for name in end.policy.get("acls", ()))
        rules = [rule for acl in acls for rule in acl if rule["direction"] == direction]
        for rule in rules:
            if _matches_service(rule, port) and self._matches_peer(end.document, rule, peer):
                return rule["action"] == "allow"
        return not rules

    def _matches_peer(self, document: dict, rule: dict, peer: str) -> bool:
        return all(
            any(ip_address(peer) in ip_network(one) for one in self._addresses(document, key, value))
            for key, value in (rule.get("from") or rule.get("to") or {}).items()
        )

    def _addresses(self, document: dict, key: str, value: str) -> list[str]:
        """Return the addresses and subnets for which the peer of a rule stands."""
        ends = [end for end in self._endpoints if end.document is document]
        match key:
            case "cidr":
                return [value]
            case "network":
                return document["networks"][value]["subnets"]
            case "group":
                group = document["groups"][value]
                members = [end.ip for end in ends if any(map(end.is_called, group.get("members", ())))]
                return group.get("addresses", []) + members
            case "portgroup":
                return [end.ip for end in ends if end.vm and end.node not in document["nodes"]]
            case "interface":
                return [end.ip for end in ends if end.is_called(value)]
        raise ValueError(f"the model does not know the peer '{key}'")


def _ports_of(target: Endpoint) -> tuple[int, ...]:
    """Return the ports to probe. A VM has no operating system, so it can only receive a ping."""
    return (PING,) if target.vm else (PING, *PORTS)


def _router_of(end: Endpoint) -> dict:
    return next(
        (router for router in end.document["routers"].values() if end.network in router["networks"]), {}
    )


def _matches_service(rule: dict, port: int) -> bool:
    protocols = "any", "icmp" if port == PING else "tcp"
    return rule.get("protocol", "any") in protocols and port in map(int, rule.get("ports", [port]))


def _mirrors(end: Endpoint, direction: str) -> bool:
    return "mirror" in end.policy and end.policy["mirror"].get("direction", direction) == direction
