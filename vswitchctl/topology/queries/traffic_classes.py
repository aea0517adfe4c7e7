"""Classes of traffic that a topology's rules distinguish, each with a representative packet. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise

from vswitchctl.model.document.acl import Rule
from vswitchctl.model.topology import Topology

ICMP, TCP, UDP, SCTP, ICMPV6 = 1, 6, 17, 132, 58
"""IANA protocol numbers."""

NUMBERS = {"tcp": TCP, "udp": UDP, "sctp": SCTP, "icmp": ICMP, "icmpv6": ICMPV6}
WITH_PORTS = {"tcp": TCP, "udp": UDP, "sctp": SCTP}

ECHO, ECHO_REPLY = {4: 8, 6: 128}, {4: 0, 6: 129}
"""IP version -> ICMP type, RFC 792 and RFC 4443."""

SOURCE_PORT = 50000
"""Source port of all packets, and destination port of replies: a dynamic port, RFC 6335 section 6."""

SOURCE_PORTS = range(SOURCE_PORT, SOURCE_PORT + 1000)

PORT_MAX = 65535

Span = tuple[int, int]
"""First and last port."""


@dataclass(frozen=True, slots=True)
class Traffic:
    """A class of packets that all rules treat alike, and their replies.

    version: of IP; 0: frames of an unknown protocol. protocol: IANA's number, 0 for frames.
    ports: all destination ports of the class. port: its representative.
    """

    name: str
    version: int
    protocol: int = 0
    port: int = 0
    ports: tuple[Span, ...] = ()

    @property
    def text(self) -> str:
        """'tcp 80 (IPv6)'."""
        return f"{self.name} (IPv{self.version})" if self.version else self.name


FRAME = Traffic("frame", 0)


def kinds_of_traffic(*topologies: Topology) -> tuple[Traffic, ...]:
    """Classes for the rules of all topologies together, so that verdicts can be compared.

    An echo for each IP version in use, every class of ports that rules distinguish, the other ports of TCP
    and of protocols that a rule names, every other protocol that one names; and a frame.
    """
    rules = list(_rules_in_use(topologies))
    versions = sorted(
        {
            6 if ":" in text else 4
            for topology in topologies
            for interface in topology.endpoints().values()
            for text in interface.ip
        }
    )
    found = [Traffic("icmp", version, ICMP if version == 4 else ICMPV6) for version in versions]
    for word, number in WITH_PORTS.items():
        named = [rule for rule in rules if _number(rule) == number]
        if named or number == TCP:
            classes = list(_port_classes(word, named))
            found += [
                Traffic(name, v, number, port, spans) for name, port, spans in classes for v in versions
            ]
    others = {_number(rule) for rule in rules if type(_number(rule)) is int} - set(NUMBERS.values())
    found += [Traffic(f"ip {n}", v, int(n)) for n in sorted(others, key=int) for v in versions]
    return (*found, FRAME)


def source_ports(topology: Topology) -> range:
    """Ports that all rules treat like SOURCE_PORT."""
    edges = {
        edge
        for rule in _rules_in_use([topology])
        for first, last in spans(rule.ports)
        for edge in (first, last + 1)
    }
    inner = range(SOURCE_PORT + 1, SOURCE_PORTS.stop)
    return range(SOURCE_PORT, SOURCE_PORT + 1) if edges & set(inner) else SOURCE_PORTS


def _rules_in_use(topologies: Iterable[Topology]) -> Iterator[Rule]:
    for topology in topologies:
        names = {name for interface in topology.endpoints().values() for name in interface.acls}
        for name, acl in topology.acls.items():
            if name in names:
                yield from acl


def _number(rule: Rule) -> int | str:
    return NUMBERS.get(str(rule.protocol), rule.protocol)


def spans(ports: Iterable[int | str]) -> frozenset[Span]:
    """Ranges of ports in a rule's notation: 80, '8000-8100'."""
    pairs = (str(port).partition("-") for port in ports)
    return frozenset((int(first), int(last or first)) for first, _, last in pairs)


def _port_classes(word: str, rules: Iterable[Rule]) -> Iterator[tuple[str, int, tuple[Span, ...]]]:
    """(name, representative port, ports) of ports that the same rules name; those of none last."""
    lists = list(dict.fromkeys(spans(rule.ports) for rule in rules if rule.ports))
    cuts = {0, PORT_MAX + 1}
    cuts.update(edge for named in lists for first, last in named for edge in (first, last + 1))
    edges = sorted(cuts)
    classes: dict[frozenset[int], list[Span]] = {}
    for first, after in pairwise(edges):
        by = frozenset(number for number, named in enumerate(lists) if any(a <= first <= b for a, b in named))
        parts = classes.setdefault(by, [])
        if parts and parts[-1][1] == first - 1:
            parts[-1] = parts[-1][0], after - 1
        else:
            parts.append((first, after - 1))
    for by in sorted(classes, key=lambda by: (not by, classes[by])):
        parts = classes[by]
        other = "other" if len(classes) > 1 else ""
        yield f"{word} {_spans_text(parts) if by else other}".strip(), _stands_for(parts), tuple(parts)


def _stands_for(parts: Collection[Span]) -> int:
    """The lowest port but 0, which accepts no connections and represents only itself."""
    return next((max(first, 1) for first, last in parts if last > 0), 0)


SHOWN_SPANS = 3


def _spans_text(parts: list[Span]) -> str:
    texts = [str(first) if first == last else f"{first}-{last}" for first, last in parts]
    more = len(texts) - SHOWN_SPANS
    return ",".join(texts[:SHOWN_SPANS]) + (f",+{more}" if more > 0 else "")
