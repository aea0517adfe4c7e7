"""Build the site of a seed with IPv4, with IPv6 and with both, and list what may differ between them.

Its guests are namespaces, because the origin of a VM has a test of its own.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface
from typing import Any, Final, NamedTuple

import yaml

from tests.support.scenarios.rented_server import FAR4, FAR6, HOST4, HOST6
from tests.support.twins.design import BRIDGE, ECHO, HTTP, NAME, Design

STACKS: Final = {"IPv4": (4,), "IPv6": (6,), "dual": (4, 6)}

SERVERS: Final = {4: FAR4, 6: FAR6}
HOSTS: Final = {4: HOST4, 6: HOST6}
IPV4_ONLY: Final = 81
"""The rules close this port in IPv6."""

PORTS: Final = (HTTP, ECHO, IPV4_ONLY)
GUESTS: Final = {"web": NAME, "db": NAME, "stranger": "branch"}
"""The network of each guest. The stranger belongs to another tenant, which has its own router."""

ROUTED_BY_PROVIDER: Final = "2001:db8:2::/48"

DIFFERENT_FIELDS: Final = {
    "each IP version needs its own flows": "flows",
    "a subnet of IPv6 is larger": "size free",
    "one daemon builds the sites in turn": "generation applied",
    "an IPv6 forward names the host's address, and a public prefix needs no NAT": "host_address through_host",
    "IPv6 adds routes and forwards, which shift the others": "number",
}
"""The fields that the answers may differ in, by the reason."""

DIFFERENT_QUESTIONS: Final = {
    "one daemon builds the sites in turn": (
        "GET /hosts",
        "GET /topologies:history",
        "GET /topologies/office/history",
        "GET /topologies/office/history:traffic?from=203.0.113.5&to={web}&protocol=tcp&port=80",
    ),
    "it has rows only for VMs, logged packets or open connections": (
        "GET /health",
        "GET /acls/log",
        "GET /connections?interface={web}&port=7&state=ESTABLISHED",
    ),
    "each IP version adds kinds of traffic and ways in, so `verify` only has to find no difference": (
        "GET /topologies/office:reachability",
        "GET /topologies/office:verify",
    ),
    "it asks for IPv4 unless it is given a version": ("POST /trace/lookup",),
}
"""The questions whose answers may differ, by the reason."""


class Attempt(NamedTuple):
    """A TCP connection. Each end is a guest, 'host' or 'outside', and 'forward' is the host's address."""

    source: str
    to: str
    port: int


@dataclass(frozen=True)
class VersionedSite:
    """The design with some IP versions. Its IPv6 prefixes are routed if it `is_public`."""

    design: Design
    versions: tuple[int, ...]
    is_public: bool
    has_host_port: bool = False

    def _prefix(self, network: str, version: int) -> str:
        if version == 4:
            return f"{self.design.prefix}." if network == NAME else "172.20.0."
        return f"{'2001:db8:2' if self.is_public else 'fd12:3456:789a'}:{1 if network == NAME else 2}::"

    def address(self, guest: str, version: int) -> str:
        numbers = {vm.name: vm.address.rpartition(".")[2] for vm in self.design.vms}
        return self._prefix(GUESTS[guest], version) + numbers.get(guest, "9")

    def list_attempts(self) -> Iterator[Attempt]:
        for port in PORTS:
            yield from (Attempt(source, "db", port) for source in ("web", "host"))
            yield Attempt("web", "outside", port)
        yield Attempt("db", "web", self.design.denied)
        yield from (Attempt(source, "db", HTTP) for source in ("outside", "stranger"))
        yield Attempt("stranger", "db", ECHO)
        yield from (Attempt(source, "forward", self.design.published) for source in ("outside", "host", "db"))

    def explain_difference(self, attempt: Attempt) -> str:
        """Return why a connection has the opposite fate in this site's IPv6, or '' if it has the same."""
        if attempt == ("host", "db", ECHO) and 4 not in self.versions:
            return "a host port behind its own router needs IPv4, so no rule for the network admits the host"
        if attempt.port == IPV4_ONLY:
            return "the file closes this port in IPv6"
        if attempt[:2] == ("db", "forward"):
            return "a forward of IPv6 is closed to the guests, because it would hide them from denials"
        if self.is_public and attempt in (("outside", "db", HTTP), ("stranger", "db", HTTP)):
            return "a public prefix is routed without NAT"
        return ""

    def describe(self) -> dict[str, Any]:
        design = self.design
        nodes: dict[str, Any] = {BRIDGE: {"kind": "bridge"}}
        for guest, network in GUESTS.items():
            addresses = [f"{self.address(guest, one)}/{_LENGTHS[one]}" for one in self.versions]
            interface = {"network": network, "ip": addresses}
            if network == NAME:
                interface |= {"acls": "vms", "port_security": design.port_security, "qos": "slow"}
            nodes[guest] = {"kind": "namespace", "bridge": BRIDGE, "interfaces": {"eth0": interface}}
        if self.has_host_port:  # As in the file of `init`, it has no IPv6 address.
            port = {"network": NAME, "ip": f"{design.prefix}.250/24"}
            nodes["host"] = {"kind": "host-port", "bridge": BRIDGE, "interfaces": {"office0": port}}
        forward = {"port": design.published, "to": f"web:{HTTP}"}
        forwards = [forward | ({"host_address": HOST6} if one == 6 else {}) for one in self.versions]
        return {
            "name": NAME,
            "networks": {network: self._describe_network(network) for network in (NAME, "branch")},
            "routers": {
                "edge": {"networks": [NAME], "through_host": True, "forwards": forwards},
                "other": {"networks": ["branch"], "through_host": True},
            },
            "nodes": nodes,
            "acls": {"vms": self._list_rules()},
            "groups": {"front": {"members": ["web:eth0"]}},
            "qos": {"slow": {"max_rate": design.rate}},
        }

    def write(self, **more: Any) -> str:
        return yaml.safe_dump(self.describe() | more, sort_keys=False)

    def _describe_network(self, network: str) -> dict[str, Any]:
        return {
            "subnets": [f"{self._prefix(network, one)}0/{_LENGTHS[one]}" for one in self.versions],
            "gateway": [f"{self._prefix(network, one)}1" for one in self.versions],
            "dhcp": network == NAME,
        }

    def _list_rules(self) -> list[dict[str, Any]]:
        design = self.design
        peer = {"group": "front"} if design.denies_by == "group" else {"interface": "web:eth0"}
        denial = {"action": "deny", "protocol": "tcp"}
        return [
            {"direction": "in", **denial, "ports": design.denied, "from": peer},
            {"direction": "in", **denial, "ports": IPV4_ONLY, "from": {"cidr": "::/0"}},
            {"direction": "in", "action": "allow", "protocol": "tcp", "ports": HTTP},
            {"direction": "in", "action": "allow", "from": {"network": NAME}},
            {"direction": "out", **denial, "ports": design.closed_outside, "to": "outside"},
            {"direction": "out", **denial, "ports": IPV4_ONLY, "to": {"cidr": "::/0"}},
            {"direction": "out", "action": "allow"},
        ]


_LENGTHS: Final = {4: 24, 6: 64}
_ADDRESS: Final = re.compile(r"\d+\.\d+\.\d+\.\d+(/\d+)?|\[?[0-9a-f:]*::[0-9a-f:]*(/\d+)?\]?")


def without_version(site: VersionedSite, text: str) -> str:
    """Replace each address with the guest that has it, or with a word for all others. Drop line numbers."""
    guests = {ip_address(site.address(guest, one)): guest for guest in GUESTS for one in (4, 6)}

    def name(found: re.Match[str]) -> str:
        try:
            return guests.get(ip_interface(found[0].strip("[]")).ip, "ADDRESS")
        except ValueError:
            return found[0]

    return _ADDRESS.sub(name, re.sub(r"\.yaml:\d+", ".yaml", text))
