"""The rows of the table of faults for the interfaces of VMs."""

import json
from functools import partial

import pytest

from tests.support.alerts import LONG_ENOUGH, assert_no_alert
from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.problem_reports import ProblemReports
from tests.support.lab.vm_lab import HOST, IPV4, IPV6, MAC, TOPOLOGY, VM, VmLab, running_vm_lab
from tests.support.waiting import until

pytestmark = pytest.mark.alone

TO_VM = BrokenPath(trace=("client", VM), verify=("shop", "--from", "client", "--to", VM))

SLOW_BOOT_MINUTES = 8

OTHER_MAC = "52:54:00:bb:00:07"
MOVED_IPV4 = IPV4.replace("10.1.0.", "10.7.0.")


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with running_vm_lab(tmp_path_factory.mktemp("vms")) as lab:
        yield lab


def in_vm(command):
    def run(lab):
        assert lab.in_vm(command)

    return run


def restart_vm(lab):
    lab.stop_vm()
    lab.start_vm()


def set_tap_mtu(lab, mtu):
    tap = lab.virsh("domiflist", VM).split()[0]
    lab.run(HOST, "ip", "link", "set", tap, "mtu", str(mtu))


vm_fault = partial(Fault, works=VmLab.client_reaches, kind="vm-interface", host=HOST)

FAULTS = (
    vm_fault(
        "wrong static address",
        inject=in_vm("ip -4 address flush eth0; ip address add 10.1.0.77/24 dev eth0"),
        repair=VmLab.configure_vm,
        words=(f"VM {VM}", f"wrong address 10.1.0.77 instead of {IPV4}"),
        paths=(TO_VM,),
    ),
    vm_fault(
        "wrong static IPv6 address",
        inject=in_vm(f"ip address del {IPV6}/64 dev eth0; ip address add fd00:1::77/64 dev eth0"),
        repair=VmLab.configure_vm,
        works=lambda lab: lab.client_reaches(IPV6),
        words=(f"VM {VM}", f"wrong address fd00:1::77 instead of {IPV6}"),
    ),
    vm_fault(
        "wrong MAC address",
        inject=in_vm(f"ip link set eth0 address {OTHER_MAC}"),
        repair=in_vm(f"ip link set eth0 address {MAC}"),
        words=(f"VM {VM}", f"MAC address {OTHER_MAC} instead of {MAC}"),
    ),
    vm_fault(
        "link down",
        inject=lambda lab: lab.virsh("domif-setlink", VM, MAC, "down"),
        repair=lambda lab: lab.virsh("domif-setlink", VM, MAC, "up"),
        words=(f"VM {VM}", "link", "down"),
    ),
    vm_fault(
        "TAP device with a small MTU",
        inject=partial(set_tap_mtu, mtu=1400),
        repair=partial(set_tap_mtu, mtu=1500),
        works=lambda lab: lab.client_reaches(size=1472),
        words=(f"VM {VM}", "larger than 1400 bytes"),
        paths=(BrokenPath(trace=(*TO_VM.trace, "--size", "1500"), verify=TO_VM.verify),),
    ),
    vm_fault(
        "former address after a change of the subnet",
        inject=lambda lab: lab.apply(TOPOLOGY.replace("10.1.0.", "10.7.0.")),
        repair=lambda lab: lab.apply(TOPOLOGY),
        words=(f"VM {VM}", f"former address {IPV4} instead of {MOVED_IPV4}"),
        works=lambda lab: lab.client_reaches(IPV4) or lab.client_reaches(MOVED_IPV4),
    ),
    vm_fault(
        "VM that never took its lease",
        inject=restart_vm,
        repair=VmLab.configure_vm,
        words=(f"VM {VM}", IPV4, "has not obtained its DHCP lease"),
        paths=(TO_VM,),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_fault_is_reported(lab, fault):
    check_fault(lab, fault)


def test_booting_vm_fires_no_alert_and_logs_no_error(lab):
    reports = ProblemReports(lab, HOST)
    restart_vm(lab)
    booting = reports.scrape_with("vm-interface")
    reports.wait_for_start("vm-interface", ("still booting",))
    lab.configure_vm()
    assert_no_alert([booting] * SLOW_BOOT_MINUTES + [reports.clear_scrape()] * LONG_ENOUGH)
    assert not reports.lines(" ERROR ")


def test_dhcp_can_be_traced_for_a_vm_without_an_address(lab):
    def trace(*arguments):
        return json.loads(lab.on(HOST, "vswitchctl", "trace", VM, *arguments, "--json").stdout)["sentence"]

    def check_dhcp(fault):
        until(lambda: fault in trace("client"), "other traces report the fault")
        for port in ("67", "547"):
            sentence = trace("--udp", port)
            assert "DHCP and DNS service" in sentence and sentence.endswith("would carry a reply")

    assert lab.in_vm("ip address flush eth0 scope global")
    check_dhcp("has not obtained its DHCP lease")
    assert lab.in_vm("ip address add 10.1.0.77/24 dev eth0")
    check_dhcp("wrong address")
    lab.virsh("domif-setlink", VM, MAC, "down")
    until(lambda: "link is set to down" in trace("--udp", "67"), "the trace reports the link")
    lab.virsh("domif-setlink", VM, MAC, "up")
    lab.configure_vm()


def test_vm_that_is_paused_or_shut_off_is_no_fault(lab):
    assert " ok " in lab.run(HOST, "vswitchctl", "vm", "list")
    for stop in (partial(lab.virsh, "suspend", VM), lab.stop_vm):
        stop()
        assert read_status(lab)["problems"] == []
        assert " inactive " in lab.run(HOST, "vswitchctl", "vm", "list")
