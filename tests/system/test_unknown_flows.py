"""While flows that the file does not explain connect two tenants, no command calls them isolated."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.external_app import BAD_PORT, install
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.waiting import until

TOPOLOGY = """
name: apart
tenants: {red: {}, blue: {}}
networks: {rn: {tenant: red, subnets: 10.1.0.0/24}, bn: {tenant: blue, subnets: 10.1.0.0/24}}
nodes:
  br0: {kind: bridge}
  a:
    kind: namespace
    tenant: red
    bridge: br0
    interfaces: {eth0: {network: rn, ip: 10.1.0.11/24, mac: "02:00:00:00:00:11"}}
  b:
    kind: namespace
    tenant: blue
    bridge: br0
    interfaces: {eth0: {network: bn, ip: 10.1.0.12/24, mac: "02:00:00:00:00:12"}}
"""

LEAKING_APP = """
from vswitchctl.pipeline.actions import output
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.fields import ETH_TYPE, ETH_TYPE_IPV4, IP_PROTO, TCP_DST, TCP_SRC
from vswitchctl.pipeline.stages import Stage
from vswitchctl.pipeline.tables import Table

FIELDS = frozenset(field.name for field in (ETH_TYPE, IP_PROTO, TCP_DST, TCP_SRC))
LEAK = Table(8, "leak", matches=FIELDS, sets=frozenset({"output"}), stage=Stage.PORT_SECURITY)


class Leak:
    name = "leak"
    tables = (LEAK,)

    def compile(self, switch):
        for port in switch.ports:
            field = TCP_DST if "b:eth0" in port.owner.entity else TCP_SRC
            match = {ETH_TYPE: ETH_TYPE_IPV4, IP_PROTO: 6, field: 5432}
            yield flow(LEAK, 100, match, [output(port.ofport)], cookie=cookie(switch.owner))


APP = Leak()
"""


def apply_tenants(stack: Stack, directory: Path) -> None:
    """Apply the topology, and tell each tenant the MAC address of the other, because ARP does not pass."""
    file = directory / "apart.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    for namespace, peer in (("a", 12), ("b", 11)):
        neighbour = (f"10.1.0.{peer}", "lladdr", f"02:00:00:00:00:{peer}", "dev", "eth0")
        run("ip", "-n", namespace, "neighbour", "replace", *neighbour)


@pytest.fixture
def apart(stack: Stack, tmp_path: Path) -> Iterator[Stack]:
    apply_tenants(stack, tmp_path)
    with server("b", 5432):
        yield stack


def port_of(stack: Stack, end: str) -> int:
    return next(port["ofport"] for port in stack.get("/ports") if end in port["entity"])


def wait_for_leak() -> None:
    until(lambda: ask("a", "10.1.0.12", 5432, patience=SILENCE) == "question", "red reaches blue")


def unknowns(stack: Stack) -> list[str]:
    """Return the kinds of the reasons for which verify fails, after checking that nothing is proven."""
    view = stack.json("verify", "apart", code=1)
    assert not {check["status"] for check in view["isolation"]} - {"unproven", "false"}
    return list(dict.fromkeys(unknown["kind"] for unknown in view["unknowns"]))


@pytest.mark.ci
def test_the_action_normal_is_admitted_by_verify_trace_and_status(apart: Stack) -> None:
    apart.ofctl("add-flow", "br0", "priority=65001,actions=NORMAL")
    wait_for_leak()
    assert unknowns(apart) == ["foreign-flows", "incomplete-trace"]
    said = apart.cli("trace", "a", "b", "--tcp", "5432", code=1)
    assert "cannot follow the packet beyond the action NORMAL" in said and "drop" not in said
    until(lambda: not apart.get("/status")["healthy"], "status has a problem")
    (problem,) = apart.get("/status")["problems"]
    assert problem["entity"] == "nodes/br0" and "1 flow from other programs" in problem["reason"]

    remedy = problem["remedy"].partition("ovs-ofctl ")[2].replace("COOKIE", "0")
    assert remedy == "del-flows br0 cookie=0/-1"
    apart.ofctl(*remedy.split())
    until(lambda: apart.get("/status")["healthy"], "status is clear again")
    assert "tenant isolation holds" in apart.cli("verify", "apart")


def test_a_flow_for_one_port_leaves_isolation_unproven(apart: Stack) -> None:
    for field, end in (("tp_dst", "b:eth0"), ("tp_src", "a:eth0")):
        apart.ofctl(
            "add-flow", "br0", f"priority=65001,tcp,{field}=5432,actions=output:{port_of(apart, end)}"
        )
    wait_for_leak()
    assert unknowns(apart) == ["foreign-flows"]
    assert apart.json("trace", "a", "b", "--tcp", "5432")["delivered"]


def test_a_group_leaves_isolation_unproven(apart: Stack) -> None:
    apart.ofctl("add-group", "br0", "group_id=7,type=select,bucket=actions=FLOOD")
    assert unknowns(apart) == ["foreign-groups"]
    for field in ("tp_dst", "tp_src"):
        apart.ofctl("add-flow", "br0", f"priority=65001,tcp,{field}=5432,actions=group:7")
    wait_for_leak()
    assert unknowns(apart) == ["foreign-flows", "foreign-groups"]
    forth = apart.json("trace", "a", "b", "--tcp", "5432", code=1)["forth"]
    assert forth["verdict"] == "unknown" and "group:7" in forth["sentence"]


def test_a_foreign_flow_among_the_learned_ones_is_noticed_and_forgotten(apart: Stack) -> None:
    apart.ofctl("add-flow", "br0", "table=81,priority=7,udp,actions=drop")
    until(lambda: not apart.get("/status")["healthy"], "status has a problem")
    assert unknowns(apart) == ["foreign-flows"]
    apart.ofctl("--strict", "del-flows", "br0", "table=81,priority=7,udp")
    until(lambda: apart.get("/status")["healthy"], "status is clear again")


def test_an_output_to_a_foreign_port_is_not_called_a_drop(apart: Stack) -> None:
    apart.vsctl("add-port", "br0", "theirs0", "--", "set", "interface", "theirs0", "type=internal")
    try:
        apart.ofctl("add-flow", "br0", "priority=65001,tcp,actions=output:theirs0")
        assert apart.json("trace", "a", "b", "--tcp", "5432", code=1)["forth"]["verdict"] == "unknown"
    finally:
        apart.vsctl("del-port", "br0", "theirs0")


def test_a_limit_that_leaves_out_kinds_of_traffic_proves_nothing(apart: Stack) -> None:
    view = apart.json("verify", "apart", "--limit", "1")
    assert [unknown["kind"] for unknown in view["unknowns"]] == ["limit"]
    assert {check["status"] for check in view["isolation"]} == {"unproven"}


def restart(stack: Stack, python_path: str) -> None:
    stack.kill_daemon()
    stack.env["PYTHONPATH"] = python_path
    stack.cli("up")


def test_a_third_party_app_leaves_isolation_unproven(apart: Stack, tmp_path: Path) -> None:
    packages = install(tmp_path / "packages", BAD_PORT)
    Path(packages, "demo_app.py").write_text(LEAKING_APP)
    python_path = apart.env.get("PYTHONPATH", "")
    try:
        restart(apart, os.pathsep.join(filter(None, [packages, python_path])))
        wait_for_leak()
        assert unknowns(apart) == ["third-party-app"]
        assert "has flows of the third-party app 'leak'" in apart.cli("verify", "apart", code=1)
    finally:
        restart(apart, python_path)
