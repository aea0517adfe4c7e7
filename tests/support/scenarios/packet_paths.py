"""A client and a server for each way through a bridge, on which the work of the datapath is counted."""

import json
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from tests.support.traffic.tcp_path import PORT


class Case(NamedTuple):
    """The features between a client and a server. `acl` applies to each endpoint that is not outside.

    `nat` is 'source', 'floating' or 'forward'. Only with source NAT is the client inside.
    """

    number: int
    acl: str = ""
    routed: bool = False
    nat: str = ""

    @property
    def prefixes(self) -> tuple[str, str]:
        """The first three bytes of the addresses of the endpoints `a` and `b`. With NAT, `b` is outside."""
        return f"10.{self.number}.1", f"10.{self.number}.{2 if self.routed else 1}"

    @property
    def names(self) -> tuple[str, str]:
        return f"path{self.number}a", f"path{self.number}b"

    @property
    def filtered(self) -> tuple[str, ...]:
        """The endpoints that have the ACL."""
        return self.names[: 1 if self.nat else 2] if self.acl else ()

    @property
    def addresses(self) -> tuple[str, str]:
        return f"{self.prefixes[0]}.11", f"{self.prefixes[1]}.12"

    @property
    def nat_address(self) -> str:
        return f"{self.prefixes[1]}.100"

    @property
    def ends(self) -> tuple[str, str, str]:
        """The client's namespace, the server's namespace, and the address to which the client connects."""
        a, b = self.names
        return (b, a, self.nat_address) if self.nat in ("floating", "forward") else (a, b, self.addresses[1])


CASES: Mapping[str, Case] = {
    "switch": Case(1),
    "acl": Case(2, acl="web"),
    "router": Case(3, routed=True),
    "router_acl": Case(4, acl="web", routed=True),
    "source_nat": Case(5, routed=True, nat="source"),
    "source_nat_acl": Case(6, acl="web", routed=True, nat="source"),
    "floating_ip": Case(7, routed=True, nat="floating"),
    "port_forward": Case(8, routed=True, nat="forward"),
    "stateless_acl": Case(9, acl="stateless"),
}

ACLS = {
    "web": [
        {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [PORT]},
        {"direction": "out", "action": "allow"},
    ],
    "stateless": [
        {"direction": "in", "action": "allow", "protocol": "tcp", "stateful": False},
        {"direction": "out", "action": "allow", "protocol": "tcp", "stateful": False},
    ],
}


def topology(cases: Iterable[Case]) -> str:
    """Return a file that has all the cases on one bridge, so that each one runs beside the others' flows."""
    networks, routers, acls = dict[str, Any](), dict[str, Any](), dict[str, Any]()
    nodes: dict[str, Any] = {"br-paths": {"kind": "bridge"}}
    for case in cases:
        names = case.names if case.routed else (case.names[0], case.names[0])
        for side, (network, prefix) in enumerate(zip(names, case.prefixes, strict=True)):
            networks[network] = {"subnets": f"{prefix}.0/24"}
            if case.routed:
                networks[network]["gateway"] = f"{prefix}.1"
            interface = {"network": network, "ip": f"{case.addresses[side]}/24"}
            if case.names[side] in case.filtered:
                interface["acls"] = case.acl
            node = {"kind": "namespace", "bridge": "br-paths", "interfaces": {"eth0": interface}}
            nodes[case.names[side]] = node
        if case.routed:
            routers[f"router{case.number}"] = _router(case)
        if case.acl:
            acls[case.acl] = ACLS[case.acl]
    sections = {"networks": networks, "routers": routers, "nodes": nodes, "acls": acls}
    return json.dumps({"name": "paths", **sections})


def _router(case: Case) -> dict[str, Any]:
    inside, outside = case.names
    if not case.nat:
        return {"networks": [inside, outside]}
    rules: dict[str, dict[str, Any]] = {
        "source": {"nat": case.nat_address},
        "floating": {"floating": {case.nat_address: inside}},
        "forward": {"nat": case.nat_address, "forwards": [{"port": PORT, "to": f"{inside}:{PORT}"}]},
    }
    default_route = {"to": "default", "via": case.addresses[1]}
    return {"networks": [inside], "outside": outside, "routes": [default_route], **rules[case.nat]}
