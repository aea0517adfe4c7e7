"""Add a stopped endpoint, a lost virtual IP, mirrors or rules for the way out to a random topology."""

import copy
from collections.abc import Callable
from random import Random

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.differential.addresses import SECOND_SUBNET
from tests.support.differential.draft import Document, Draft, list_interfaces
from tests.support.differential.edits.wiring import add_linux_bridge
from tests.support.differential.generator import is_valid
from tests.support.differential.tally import Tally
from tests.support.traffic.pings import until_pinged
from vswitchctl.pipeline.tables import FLOATING_LEARNED, OUTER_LEARNED

STOPPED = "stopped"
_VIRTUAL_IP = "10.78.0.100"
_FRESH_PRIORITY = "priority=2,"


def _edit(document: Document, random: Random, edit: Callable[[Draft], None]) -> Document:
    for _ in range(100):
        draft = Draft(copy.deepcopy(document), random, protocol="")
        edit(draft)
        if is_valid(draft.document):
            return draft.document
    raise AssertionError(f"{edit.__name__} makes no valid topology")


def with_stopped_endpoint(document: Document, random: Random) -> Document:
    """Return a copy with the endpoint `STOPPED`, whose namespace does not exist."""

    def add_stopped(draft: Draft) -> None:
        if draft.random.random() < 0.5:
            add_linux_bridge(draft)
        linux = draft.document["nodes"].get("linux")
        network = linux["network"] if linux else draft.choose_interface()[1]["network"]
        draft.add_endpoint(STOPPED, network, 18, "linux" if linux else draft.choose_bridge())["external"] = (
            True
        )

    return _edit(document, random, add_stopped)


def without_stopped_endpoint(document: Document) -> Document:
    return document | {"nodes": {name: node for name, node in document["nodes"].items() if name != STOPPED}}


def with_outbound_rules(document: Document, random: Random, protocol: str) -> Document:
    """Return a copy in which one endpoint may reach only the host's second subnet, and one gets no reply."""

    def add_rules(draft: Draft) -> None:
        acls = draft.document["acls"]
        acls["second"] = [{"direction": "out", "action": "allow", "to": {"cidr": SECOND_SUBNET}}]
        acls["one-way"] = [
            {"direction": "out", "action": "allow", "protocol": protocol, "stateful": False},
            {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [7]},
        ]
        routers = list(draft.document["routers"].values())
        behind_host = [router for router in routers if "through_host" in router]
        for host, (acl, candidates) in enumerate(
            (("second", behind_host or routers), ("one-way", routers)), 19
        ):
            network = draft.random.choice(candidates)["networks"][0]
            draft.add_endpoint(acl, network, host, draft.choose_bridge())["interfaces"]["eth0"]["acls"] = [
                acl
            ]

    return _edit(document, random, add_rules)


def with_mirrors(document: Document, random: Random) -> Document:
    """Return a copy in which a sensor gets the traffic of most endpoints, often over the same links."""

    def add_mirrors(draft: Draft) -> None:
        nodes = draft.document["nodes"]
        for name, interface in list_interfaces(draft.document).items():
            if nodes[name]["bridge"] in draft.list_bridges() and draft.random.random() < 0.7:
                direction = draft.random.choice(("in", "out", "both"))
                interface["mirror"] = {"to": "sensor:eth0", "direction": direction, "cross_tenant": True}
        draft.document["networks"]["copies"] = {"tenant": "site", "subnets": []}
        draft.add_endpoint("sensor", "copies", 0, draft.choose_bridge())

    return _edit(document, random, add_mirrors)


def with_virtual_ip(document: Document, random: Random) -> Document:
    """Return a copy in which `seeker` reaches a virtual IP of `holder` through a router."""

    def add_pair(draft: Draft) -> None:
        _, router = draft.choose_router()
        bridge = draft.choose_bridge()
        for number, name in enumerate(("holder", "seeker"), 78):
            draft.add_routed_network(router, f"{name}s", router["tenant"], [f"10.{number}.0.0/24"])
            draft.add_endpoint(name, f"{name}s", 11, bridge)
        is_allowed = draft.random.random() < 0.5
        setting = {"allowed": [{"ip": _VIRTUAL_IP}]} if is_allowed else {"port_security": False}
        list_interfaces(draft.document)["holder"].update(setting)

    return _edit(document, random, add_pair)


def judge_lost_address(stack: Stack, document: Document, tally: Tally) -> None:
    """Require that a trace confirms a virtual IP while it answers, but not from memory."""
    request = {"source": "seeker", "to": _VIRTUAL_IP}
    run("ip", "-n", "holder", "address", "add", f"{_VIRTUAL_IP}/32", "dev", "eth0")
    until_pinged("seeker", _VIRTUAL_IP, "the virtual IP answers")
    with stack.http() as http:
        view = http.post("/trace", json=request).json()
        tally.judge("trace of a virtual IP", view["delivered"], f"'{view['sentence']}' although it answers")
        run("ip", "-n", "holder", "address", "delete", f"{_VIRTUAL_IP}/32", "dev", "eth0")
        _expire_fresh_entries(stack, document["nodes"]["seeker"]["bridge"])
        view = http.post("/trace", json=request).json()
        tally.judge(
            "trace of a virtual IP", not view["delivered"], f"'{view['sentence']}' although it is lost"
        )


def _expire_fresh_entries(stack: Stack, bridge: str) -> None:
    """Do what the switch does after 30 seconds. It keeps a stale entry for each address."""
    for table in (FLOATING_LEARNED, OUTER_LEARNED):
        for line in stack.ofctl("dump-flows", bridge, f"table={table.id}").splitlines():
            if _FRESH_PRIORITY in line:
                match, _, _ = line[line.index(_FRESH_PRIORITY) :].partition(" ")
                stack.ofctl("--strict", "del-flows", bridge, f"table={table.id},{match}")
