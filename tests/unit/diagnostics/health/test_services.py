"""The judgement of VM interfaces and address ranges, and the frames of the probes."""

from dataclasses import replace

import pytest
from os_ken.lib.packet import arp, icmpv6, ipv6, packet, vlan

from vswitchctl.diagnostics.health.causes import range_cause
from vswitchctl.diagnostics.health.libvirt import needs_libvirt
from vswitchctl.diagnostics.health.vm_expectations import expected_interfaces
from vswitchctl.diagnostics.health.vm_history import VmHistory
from vswitchctl.diagnostics.health.vm_verdicts import (
    judge_absent_vm,
    judge_addresses,
    judge_mtu,
    judge_nic,
)
from vswitchctl.drivers.vm_probe import frames
from vswitchctl.features.libvirt_networks.health import judge_ranges
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.passes import Pass
from vswitchctl.topology import load_text
from vswitchctl.topology.joined_nics import with_joined_nics

MAC, OTHER_MAC = "52:54:00:aa:00:01", "52:54:00:aa:00:02"
IPV4, IPV6 = "10.1.0.5", "fd00:1::5"

TOPOLOGY = f"""
name: shop
tenants: {{shop: {{}}}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    range: 10.1.0.100-10.1.0.101
    dhcp: true
    libvirt: true
nodes:
  br0: {{kind: bridge}}
  db:
    kind: vm
    tenant: shop
    domain: db
    interfaces: {{"{MAC}": {{network: web, ip: [{IPV4}/24, "{IPV6}/64"], allowed: [{{ip: 10.1.0.50}}]}}}}
links: [{{ends: ["db:{MAC}", br0]}}]
"""

STORED = Stored(load_text(TOPOLOGY, "shop.yaml").require(), 1, {"web": 1})
(EXPECTED,) = expected_interfaces(STORED, "hv1")
NIC = DomainInterface(MAC, "network", "vnet0", source="web")
RUNNING = Domain("qemu:///system", "db", "uuid", "running", active=True, interfaces=(NIC,))
FULL = "no address is left in the range of network 'web'; widen 'range'"


def member(number, ip="", problem=""):
    mac = f"52:54:00:bb:00:0{number}"
    return JoinedNic(
        "hv1", "shop", "web", "", f"uuid{number}", f"vm{number}", mac, problem, ip, *[number] * 3
    )


@pytest.mark.parametrize(
    ("addresses", "health", "words"),
    [
        ((IPV4, IPV6), Health.OK, ""),
        ((IPV4, IPV6, "10.1.0.77"), Health.OK, ""),
        ((), Health.DOWN, "has not obtained its DHCP lease"),
        (("0.0.0.0", "169.254.3.4", "fe80::1", "10.1.0.50"), Health.DOWN, "has not obtained its DHCP lease"),
        (("192.168.1.7", IPV6), Health.DOWN, f"wrong address 192.168.1.7 instead of {IPV4}"),
        (("10.9.0.5",), Health.DOWN, "former address 10.9.0.5"),
        ((IPV4,), Health.DEGRADED, f"does not reply at its address {IPV6}"),
        ((IPV4, "fd00:1::77"), Health.DEGRADED, f"wrong address fd00:1::77 instead of {IPV6}"),
    ],
)
def test_addresses_that_the_vm_uses(addresses, health, words):
    verdict = judge_addresses(EXPECTED, dict.fromkeys(addresses, MAC), ["10.9.0.5"])
    assert verdict.health is health
    assert words in verdict.problem


@pytest.mark.parametrize(("addresses", "lost_version"), [((), 0), ((IPV4,), 6), ((IPV6,), 4)])
def test_a_vm_with_one_working_ip_version_loses_only_the_other(addresses, lost_version):
    assert judge_addresses(EXPECTED, dict.fromkeys(addresses, MAC)).ip_version == lost_version


def test_another_mac_address_is_a_fault_only_with_port_security():
    senders = dict.fromkeys((IPV4, IPV6), OTHER_MAC)
    assert f"{OTHER_MAC} instead of {MAC}" in judge_addresses(EXPECTED, senders).problem
    unchecked = replace(EXPECTED, interface=EXPECTED.interface.model_copy(update={"port_security": False}))
    assert judge_addresses(unchecked, senders).health is Health.OK


@pytest.mark.parametrize(
    ("source", "has_joined", "health"),
    [
        ("web", True, Health.OK),
        ("blue", True, Health.DEGRADED),
        ("default", True, Health.DEGRADED),
        ("blue", False, Health.DEGRADED),
        ("default", False, Health.OK),
    ],
)
def test_nic_that_libvirt_has_in_another_network(source, has_joined, health):
    expected = replace(EXPECTED, has_joined=has_joined)
    assert judge_nic(expected, "db", replace(NIC, source=source), {"web", "blue"}).health is health


def test_only_a_smaller_tap_mtu_is_a_fault():
    assert [judge_mtu(EXPECTED, "vnet0", mtu).max_packet for mtu in (1400, 1500, 9000)] == [1400, 0, 0]


def test_migrating_vm_is_inactive():
    verdict = judge_absent_vm(replace(RUNNING, state="paused", migration="out"), libvirt_replies=True)
    assert (verdict.health, verdict.problem) == (Health.INACTIVE, "$vm is not running (migrating)")


def test_only_a_vm_that_starts_after_the_daemon_is_new():
    def history(*observations):
        recorded = VmHistory()
        for domains in observations:
            recorded.record(Pass(), Pass(domains=domains))
        return recorded

    running, silent = ObservedDomains((RUNNING,)), ObservedDomains(silent={"qemu:///system": "not yet"})
    arriving = ObservedDomains((replace(RUNNING, state="paused", migration="in"),))
    assert history(silent, running).age(RUNNING, NIC) == float("inf")
    assert history(silent, arriving, running).age(RUNNING, NIC) < 60


@pytest.mark.parametrize(
    ("members", "health"),
    [
        ((member(1, "10.1.0.100/24"),), Health.OK),
        ((member(1, "10.1.0.100/24"), member(2, "10.1.0.101/24")), Health.DEGRADED),
        ((member(1, "10.1.0.100/24"), member(2, "10.1.0.101/24"), member(3, problem=FULL)), Health.DOWN),
    ],
)
def test_address_range(members, health):
    (view,) = judge_ranges(with_joined_nics(STORED, members))
    assert view.severity is health


def test_full_range_explains_the_refused_nic():
    *_, refused = expected_interfaces(with_joined_nics(STORED, (member(3, problem=FULL),)), "hv1")
    assert (refused.name, refused.cause) == ("vm3:52:54:00:bb:00:03", range_cause("shop", "web"))


def test_libvirt_is_needed_only_for_vms():
    plain = Stored(load_text("name: t\nnodes: {br0: {kind: bridge}}", "t.yaml").require(), 1, {})
    assert needs_libvirt({"shop": STORED, "t": plain})
    assert not needs_libvirt({"t": plain})


@pytest.mark.parametrize("tag", [0, 101])
def test_no_probe_looks_like_an_address_conflict(tag):
    """RFC 5227 section 2.1.1 and RFC 4862 section 5.4.3 define the packets that mean a conflict."""
    for address in (f"{IPV4}/16", f"{IPV6}/64"):
        search = list(frames.search_probes(MAC, tag, address))
        for frame in (
            frames.unicast_probe(MAC, tag, address),
            *frames.broadcast_probes(MAC, tag, address),
            *search,
        ):
            parsed = packet.Packet(frame)
            assert getattr(parsed.get_protocol(vlan.vlan), "vid", 0) == tag
            if request := parsed.get_protocol(arp.arp):
                assert (request.src_ip, request.src_mac) in {("0.0.0.0", MAC), ("10.1.0.0", frames.PROBE_MAC)}
            else:
                assert parsed.get_protocol(ipv6.ipv6).src not in ("::", IPV6)
                assert parsed.get_protocol(icmpv6.icmpv6).type_ != icmpv6.ND_NEIGHBOR_ADVERT
    targets = [packet.Packet(frame)[-1].dst_ip for frame in frames.search_probes(MAC, tag, f"{IPV4}/16")]
    assert targets == [f"10.1.0.{number}" for number in range(256)]


def test_truncated_frames_are_ignored():
    for frame in (frames.unicast_probe(MAC, 0, IPV4), frames.unicast_probe(MAC, 0, IPV6)):
        assert all(frames.sender_of(frame[:length]) is None for length in range(42))
