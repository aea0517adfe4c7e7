"""An app of another package has a flow that the switch does not take: said before anything is made."""

import os
from pathlib import Path

import pytest

from tests.support.daemon.external_app import BAD_PORT, install
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.waiting import until

stack = fresh_stack

FINE = "name: fine\nnodes:\n  br-fine: {kind: bridge}\n"
ODD = "name: odd\nnodes:\n  odd-one: {kind: bridge}\n"
SAID = (
    "nodes/odd-one ({}:3): the userspace datapath of bridge 'odd-one' does not support the "
    "action 'output:4294967045'. App 'demo' needs this feature in table 240 "
    "(error: OFPET_BAD_ACTION(2) OFPBAC_BAD_OUT_PORT(4))"
)
REMEDY = "uninstall the package that provides app 'demo'"


def bridges(stack: Stack) -> list[str]:
    return stack.vsctl("list-br").split()


def refuses(stack: Stack, file: Path) -> None:
    """By plan, by apply, and by the API alone; nothing is stored or made."""
    before = bridges(stack), stack.json("show", "topologies")
    for arguments in (("plan", str(file)), ("apply", str(file), "--yes")):
        done = stack.call(*arguments)
        said = " ".join((done.stdout + done.stderr).split())
        assert done.returncode == 1 and SAID.format(file) in said and REMEDY in said
    with stack.http() as http:
        topology = {"name": "odd", "nodes": {"odd-one": {"kind": "bridge"}}}
        answer = http.put("/topologies/odd", json={"topology": topology})
    assert answer.status_code == 409 and "OFPBAC_BAD_OUT_PORT" in answer.text
    assert (bridges(stack), stack.json("show", "topologies")) == before


@pytest.mark.userspace_only
def test_a_flow_that_the_switch_refuses_is_refused_before_anything_is_made(
    stack: Stack, tmp_path: Path
) -> None:
    fine, odd = tmp_path / "fine.yaml", tmp_path / "odd.yaml"
    fine.write_text(FINE)
    odd.write_text(ODD)
    stack.apply(odd)  # without the app all is well
    stack.cli("down")
    packages = install(tmp_path / "packages", BAD_PORT)
    stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, [packages, stack.env.get("PYTHONPATH")]))
    stack.cli("up")

    # It was stored before the app came: the switch refuses its flow, and doctor says which and why.
    until(lambda: stack.json("show", "topologies")[0]["status"] == "failed", "its flow is refused")
    (finding,) = [view for view in stack.json("doctor", code=1) if view["check"] == "refused flows"]
    assert (finding["entity"], finding["source"]) == ("nodes/odd-one", f"{odd}:3")
    assert finding["found"] == SAID.format(odd).partition(": ")[2] and finding["remedy"] == REMEDY
    stack.cli("destroy", "odd", "--yes")

    assert bridges(stack) == []
    refuses(stack, odd)  # by a bridge that is made for it, and is gone
    stack.apply(fine)
    refuses(stack, odd)  # by another bridge on that datapath


def test_a_bridge_that_a_crash_left_while_it_was_asked_goes(stack: Stack, tmp_path: Path) -> None:
    fine = tmp_path / "fine.yaml"
    fine.write_text(FINE)
    stack.apply(fine)
    mark = "external_ids:vswitchctl=odd/nodes/probe-123456"
    stack.vsctl("add-br", "probe-123456", "--", "set", "bridge", "probe-123456", "datapath_type=netdev", mark)
    until(lambda: bridges(stack) == ["br-fine"], "it is gone")


def test_the_datapath_is_asked_once_for_a_plan_and_its_apply(stack: Stack, tmp_path: Path) -> None:
    """Its temporary bridge is in the log of ovs-vswitchd."""
    file = tmp_path / "one.yaml"
    file.write_text(
        FINE + "  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan}}}\n"
        "tenants: {red: {}}\nnetworks: {lan: {tenant: red}}\nlinks: [{ends: ['web:eth0', br-fine]}]\n"
    )

    def probes() -> int:
        log = Path(stack.env["VSWITCHCTL_STATE_DIR"], "ovs/ovs-vswitchd.log")
        return log.read_text().count("added interface probe-")

    stack.cli("plan", str(file), code=2)
    until(lambda: probes() == 1, "the plan has asked")
    stack.apply(file)
    assert (probes(), bridges(stack)) == (1, ["br-fine"])
