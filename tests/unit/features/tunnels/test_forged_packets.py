"""Which bridges drop what their host would decapsulate: `tests/multihost/test_forged_tunnels.py` sends it."""

import re
from dataclasses import replace

import pytest

from tests.support.paths import ROOT
from tests.support.simulation.compiled import allocated, compiled_with_ports
from tests.support.simulation.flow_tables import all_running
from vswitchctl.compiler.compile import Compiler, with_placeholder_ofports
from vswitchctl.model.flow import Flow, table_id
from vswitchctl.model.state.resources import DesiredState, Device, Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.tables import OUTPUT
from vswitchctl.topology.load import load

TOPOLOGIES = ROOT / "topologies"
MAC = "02:00:00:00:01:01"


def underlay(mac: str = MAC) -> dict[str, Device]:
    return {"eth1": Device(False, mac, 1500, True, frozenset())}


def networks(desired: DesiredState, containing: str) -> set[tuple[str, str]]:
    """Bridge and tag of the flows in table output with this text."""
    return {
        (bridge, tag)
        for bridge, flows in desired.flows.items()
        for said in (describe(Flow(*one)) for one in flows.items() if table_id(one[0]) == OUTPUT.id)
        if containing in f"{said.match_text} {said.actions_text}"
        for tag in re.findall(r"reg0=(\w+)", said.match_text)
    }


@pytest.mark.parametrize("name", ["three-hosts.yaml", "leaf-spine.yaml"])
def test_every_network_with_a_port_is_guarded_in_userspace_alone(name: str) -> None:
    topology = load(TOPOLOGIES / name).topology
    for host in topology.hosts:
        facts = Facts(vms=all_running(topology), host=host, devices=underlay())
        desired = compiled_with_ports(allocated(topology), facts)
        assert networks(desired, f"dl_dst={MAC}") >= networks(desired, "output:") != set()
        kernel = compiled_with_ports(allocated(topology), replace(facts, system_datapath=True))
        assert not networks(kernel, "dl_dst")


def test_the_guard_follows_the_mac_of_the_underlay_device() -> None:
    stored, compiler = allocated(load(TOPOLOGIES / "three-hosts.yaml").topology), Compiler(load_apps())
    intent, facts = {stored.topology.name: stored}, Facts(host="hv1", devices=underlay())
    facts = with_placeholder_ofports(compiler.compile(intent, facts), facts)
    before = networks(compiler.compile(intent, facts), MAC)
    after = compiler.compile(intent, replace(facts, devices=underlay("02:00:00:00:01:02")))
    assert networks(after, "02:00:00:00:01:02") == before != set()
    assert not networks(after, MAC)
