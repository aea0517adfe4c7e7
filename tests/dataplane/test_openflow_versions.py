"""ovs-ofctl can dump the flows of the example topologies with every version of OpenFlow."""

import pytest

from tests.support.commands import run
from tests.support.paths import TOPOLOGIES
from tests.support.simulation.compiled import allocated, compiled_with_ports
from tests.support.simulation.flow_tables import all_running
from tests.support.switch.instances import Ovs
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.model.state.resources import Facts
from vswitchctl.topology.load import load

VERSIONS = [f"OpenFlow1{minor}" for minor in range(6)]

EXAMPLES = [
    pytest.param(path.name, marks=[pytest.mark.ci] if path.stem == "nat" else [])
    for path in sorted(TOPOLOGIES.glob("*.yaml"))
]


@pytest.mark.parametrize("example", EXAMPLES)
def test_every_version_dumps_every_flow(bridge: tuple[Ovs, OpenFlowDriver], example: str) -> None:
    ovs, driver = bridge
    topology = load(TOPOLOGIES / example).require()
    facts = Facts(vms=all_running(topology), host=next(iter(topology.hosts), ""))
    desired = compiled_with_ports(allocated(topology), facts)
    flows = {key: value for table in desired.flows.values() for key, value in table.items()}
    meters = {number: meter for table in desired.meters.values() for number, meter in table.items()}
    groups = {number: group for table in desired.groups.values() for number, group in table.items()}
    assert driver.apply_meters("br0", meters, (), ()) == {}
    assert driver.apply_groups("br0", groups, (), ()) == {}
    assert driver.apply("br0", flows, ()) == []
    for version in VERSIONS:
        dump = run("ovs-ofctl", "-O", version, "dump-flows", "br0", env=ovs.env)
        assert "decode error" not in dump
        assert dump.count(" actions=") == len(flows), version
