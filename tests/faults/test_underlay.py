"""The rows of the table of faults that concern tunnels and their underlay."""

from socket import IPPROTO_ICMP, IPPROTO_UDP

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.labs import Lab
from tests.support.lab.switch_ports import drop_ip_protocol, on_switch, pass_everything
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until

# `check_fault` asserts a time. The other tests take less time than the start of a second lab for them would.
pytestmark = pytest.mark.alone

PORT_OF_HV3 = "link3"


@pytest.fixture(scope="module")
def lab():
    with Lab(TOPOLOGIES / "three-hosts.yaml").running() as lab:
        assert read_status(lab)["problems"] == [], "a tunnel that is starting is not a fault"
        # This host must measure the MTU with a raw socket.
        lab.run("hv1", "sysctl", "-qw", "net.ipv4.ping_group_range=1 0")
        until(lambda: all_tunnels_work(lab), "BFD is up")
        yield lab


def all_tunnels_work(lab):
    return [view["health"] for view in lab.api("hv1", "/health?kind=tunnel")] == ["ok"] * 6


def pings(address, size=84):
    ping = ("ping", "-c1", "-W1", "-Mdo", f"-s{size - 28}", address)
    return lambda lab: lab.succeeds("hv1", "ip", "netns", "exec", "red-1", *ping)


def path_to(endpoint):
    return BrokenPath(("red-1", endpoint), ("three-hosts", "--from", "red-1", "--to", endpoint))


def set_switch_port(*settings):
    return lambda lab: on_switch(lab, "ip", "link", "set", PORT_OF_HV3, *settings)


def hv3_is_cut_off(name, inject, repair, words):
    return Fault(
        name,
        inject,
        repair,
        works=pings("10.30.1.13"),
        kind="tunnel",
        host="hv3",
        words=words,
        paths=(path_to("red-3"),),
        working_paths=(path_to("red-2"),),
    )


FAULTS = (
    Fault(
        "a tunnel is dead, and a third host relays",
        lambda lab: lab.ok("fail", "link", "hv1", "hv3"),
        lambda lab: lab.ok("heal"),
        works=pings("10.30.1.13"),
        breaks=False,
        kind="tunnel",
        host="hv3",
        words=("tunnel", "hv1", "hv3", "neither to BFD nor to pings", "takes a detour"),
        working_paths=(path_to("red-3"),),
    ),
    hv3_is_cut_off(
        "a firewall drops the tunnels of a host",
        lambda lab: drop_ip_protocol(lab, PORT_OF_HV3, IPPROTO_UDP),
        lambda lab: pass_everything(lab, PORT_OF_HV3),
        ("host hv3 cannot reach any other host", "replies to pings"),
    ),
    hv3_is_cut_off(
        "the underlay has no carrier",
        set_switch_port("down"),
        set_switch_port("up"),
        ("hv3", "eth1 has no carrier"),
    ),
    Fault(
        "the underlay MTU is too small",
        set_switch_port("mtu", "1400"),
        set_switch_port("mtu", "1500"),
        works=pings("10.30.1.13", 1450),
        kind="tunnel",
        host="hv1",
        words=("underlay MTU", "hv3", "1500"),
        paths=(BrokenPath((*path_to("red-3").trace, "--size", "1450"), path_to("red-3").verify),),
        working_paths=(path_to("red-2"),),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_every_command_reports_the_fault(lab, fault):
    check_fault(lab, fault)


def test_trace_loses_exactly_the_packets_that_exceed_the_underlay_mtu(lab):
    def tunnel_to_hv3():
        return next(view for view in lab.api("hv1", "/health?kind=tunnel&host=.") if view["name"] == "hv3")

    set_switch_port("mtu", "1400")(lab)
    try:
        until(lambda: tunnel_to_hv3()["blocks"], "the fault is reported")
        limit = tunnel_to_hv3()["blocks"][0]["larger_than"]
        for size, passes in ((limit, True), (limit + 1, False)):
            assert pings("10.30.1.13", size)(lab) == passes
            assert lab.succeeds("hv1", "vswitchctl", "trace", "red-1", "red-3", "--size", str(size)) == passes
    finally:
        set_switch_port("mtu", "1500")(lab)


def test_a_firewall_that_drops_only_pings_is_not_a_fault(lab):
    until(lambda: all_tunnels_work(lab), "all is well before")
    drop_ip_protocol(lab, PORT_OF_HV3, IPPROTO_ICMP)
    try:
        assert not lab.succeeds("hv2", "ping", "-c1", "-W1", "192.0.2.3")
        assert pings("10.30.1.13", 1450)(lab)
        assert read_status(lab)["problems"] == []
    finally:
        pass_everything(lab, PORT_OF_HV3)


def test_an_address_on_a_tun_device_is_reported_as_such(lab, tmp_path):
    file = tmp_path / "tun.yaml"
    file.write_text(
        "name: tun\n"
        "hosts: {hv1: {address: 198.51.100.1}, hv2: {address: 198.51.100.2}}\n"
        "nodes:\n"
        "  tun-1: {kind: bridge, host: hv1, datapath: netdev}\n"
        "  tun-2: {kind: bridge, host: hv2, datapath: netdev}\n"
        "links: [{ends: [tun-1, tun-2], kind: geneve, encryption: none}]\n"
    )
    for number in (1, 2):
        commands = (
            f"ip tuntap add wg0 mode tun; ip address add 198.51.100.{number}/24 dev wg0; ip link set wg0 up"
        )
        lab.run(f"hv{number}", "sh", "-ec", commands)
    applied = lab.output("hv1", "vswitchctl", "apply", str(file), "--yes")
    assert "198.51.100.1 is on wg0, which is not an Ethernet device" in applied
    faults = lab.api("hv1", "/health?kind=tunnel&faults=true")
    assert [(view["host"], len(view["blocks"])) for view in faults] == [("hv1", 1), ("hv2", 1)]
    assert "no device has" not in lab.output("hv1", "vswitchctl", "doctor", "--json")
