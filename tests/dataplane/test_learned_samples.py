"""The tables that the switch fills itself get the reviewed flows from these frames."""

from collections.abc import Callable

from tests.support.samples.pipeline_document import SAMPLE, assert_reviewed, compiled, lines_of
from tests.support.simulation.reference import BROADCAST, Packet
from tests.support.switch.instances import Ovs
from tests.support.traffic.packets import frame
from vswitchctl.drivers.openflow import OpenFlowDriver
from vswitchctl.pipeline.tables import LEARNED_IDS
from vswitchctl.topology.load import load

STRANGER, NEXT_HOP, LAB1 = "02:00:00:00:00:07", "02:00:00:00:00:f1", "02:00:00:00:00:03"
LINK, UPLINK = bytes.fromhex("81000014"), bytes.fromhex("810000c8")
"""Tags of network `lab`: on the link to br-b, and VLAN 200 of the uplink."""


def test_what_the_switch_learns_is_as_reviewed(make_ovs: Callable[..., Ovs]) -> None:
    ovs, wanted = make_ovs(dummy=True), compiled(SAMPLE)
    gateway = load(SAMPLE).require().gateway_mac("lab")
    ovs.vsctl(
        *("add-br", "br0", "--", "set", "bridge", "br0", "fail_mode=secure"),
        *(
            "--",
            "add-port",
            "br0",
            "link",
            "--",
            "set",
            "interface",
            "link",
            "type=dummy",
            "ofport_request=1",
        ),
        *(
            "--",
            "add-port",
            "br0",
            "eth1",
            "--",
            "set",
            "interface",
            "eth1",
            "type=dummy",
            "ofport_request=2",
        ),
    )
    driver = OpenFlowDriver(ovs.rundir)
    try:
        driver.connect(["br0"])
        assert driver.apply_meters("br0", wanted.meters["br-a"], [], []) == {}
        assert driver.apply("br0", dict(wanted.flows["br-a"]), []) == []
        for port, tag, sent in (
            ("eth1", UPLINK, Packet(STRANGER, BROADCAST)),
            ("eth1", UPLINK, Packet(NEXT_HOP, gateway, src="10.2.0.1", arp=True)),
            ("link", LINK, Packet(LAB1, BROADCAST, src="10.2.0.50", arp=True)),
        ):
            data = frame(sent)
            ovs.appctl("netdev-dummy/receive", port, (data[:12] + tag + data[12:]).hex())
        ovs.appctl("revalidator/wait")
        learned = lines_of((one.key, one.value) for one in driver.dump_tables("br0", LEARNED_IDS))
    finally:
        driver.close()
    assert_reviewed("learned", learned)
