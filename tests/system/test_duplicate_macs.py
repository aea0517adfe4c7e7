"""A second machine with a declared MAC is cut off: `macs`, `doctor` and `events` name both places."""

import json
from pathlib import Path
from typing import Any

from tests.support.commands import inside
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider, reaches
from tests.support.traffic import frames
from tests.support.waiting import until

stack = fresh_stack

MAC = "02:00:00:00:03:01"
TWICE = {
    "name": "twice",
    "tenants": {"red": {}},
    "networks": {"lan": {"tenant": "red", "subnets": ["10.3.0.0/24"]}},
    "nodes": {
        "tw-a": {"kind": "bridge"},
        "tw-b": {"kind": "bridge"},
        "tw-near": {"kind": "uplink", "interface": "twnear0", "network": "lan", "lan": "separate"},
        "tw-far": {"kind": "uplink", "interface": "twfar0", "network": "lan", "lan": "separate"},
        "tw-one": {
            "kind": "namespace",
            "tenant": "red",
            "interfaces": {"eth0": {"network": "lan", "ip": "10.3.0.1/24", "mac": MAC}},
        },
        "tw-two": {
            "kind": "namespace",
            "tenant": "red",
            "interfaces": {"eth0": {"network": "lan", "ip": "10.3.0.2/24"}},
        },
    },
    "links": [
        {"ends": ends}
        for ends in (
            ["tw-a", "tw-b"],
            ["tw-near", "tw-a"],
            ["tw-far", "tw-b"],
            ["tw-one:eth0", "tw-a"],
            ["tw-two:eth0", "tw-b"],
        )
    ],
}


def clone(name: str) -> None:
    """Give it the declared MAC, and have it ask for a neighbour."""
    inside("ip", "link", "set", "eth0", "address", MAC, namespace=name)
    inside("ping", "-c", "1", "-W", "1", "10.3.0.2", namespace=name, check=False)


def places(stack: Stack) -> set[tuple[str, str]]:
    return {(view["kind"], view["port"]) for view in stack.json("macs", MAC)}


def doubled(stack: Stack) -> list[str]:
    return [one["found"] for one in stack.get("/doctor") if one["check"] == "doubled"]


def events(stack: Stack) -> list[Any]:
    return list(stack.json("events", "--kind", "mac.duplicate"))


def test_a_clone_of_a_declared_machine_is_named(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "twice.json"
    file.write_text(json.dumps(TWICE))
    with outsider("tw-clone", "twnear0", "10.3.0.8/24"), outsider("tw-other", "twfar0", "10.3.0.9/24"):
        stack.apply(file)
        assert reaches("tw-one", "10.3.0.2") and reaches("tw-two", "10.3.0.1")
        assert reaches("tw-other", "10.3.0.1")
        assert places(stack) == {("declared", "tw-one:eth0")}
        assert not doubled(stack)
        for name, port in (("tw-clone", "tw-near"), ("tw-other", "tw-b")):
            clone(name)
            both = {("declared", "tw-one:eth0"), ("learned", port)}
            until(lambda: places(stack) == both, f"{name} is seen behind {port}")  # noqa: B023
            until(lambda: len(doubled(stack)) == 1, "doctor names it")
            (said,) = doubled(stack)
            assert f"{MAC} belongs to twice/interfaces/tw-one:eth0" in said
            assert "network 'lan'" in said and f"'{port}'" in said and " UTC. " in said
            until(lambda: any(f"'{port}'" in event["message"] for event in events(stack)), port)  # noqa: B023
            inside("ip", "link", "set", "eth0", "down", namespace=name)
        assert reaches("tw-two", "10.3.0.1"), "the declared one keeps its packets"
        request = frames.arp(MAC, op=1, sha=MAC, spa="10.3.0.2", tpa="10.3.0.1")
        with frames.packet_socket("tw-two", "eth0") as guest:
            guest.send(request)
        until(lambda: ("refused", "tw-two:eth0") in places(stack), "what port security refused is shown")
        until(lambda: any("'tw-two:eth0'" in said for said in doubled(stack)), "doctor names it, too")
        until(lambda: len(events(stack)) == 3, "one event for each place")
        assert all(event["entity"] == "interfaces/tw-one:eth0" for event in events(stack))
        assert {event["fields"]["mac"] for event in events(stack)} == {MAC}
        stack.cli("destroy", "twice", "--yes")
