"""The rows of the table of faults for libvirt, the DHCP service and address ranges."""

import pytest

from tests.support.lab.fault_table import BrokenPath, Fault, check_fault, read_status
from tests.support.lab.vm_lab import HOST, IPV4, MAC, VM, running_vm_lab
from vswitchctl.drivers.dnsmasq.instance import find_dnsmasq
from vswitchctl.lab import libvirt

pytestmark = pytest.mark.alone

TO_VM = BrokenPath(trace=("client", VM), verify=("shop", "--from", "client", "--to", VM))

DNSMASQ_PID = "$(cat /run/vswitchctl-dhcp/*/pid)"
LIBVIRTD_PID = "$(cat /run/libvirtd.pid)"
OTHER_VMS = {"spare1": "52:54:00:aa:00:02", "spare2": "52:54:00:aa:00:03"}


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with running_vm_lab(tmp_path_factory.mktemp("services")) as lab:
        yield lab


def shell(command):
    return lambda lab: lab.run(HOST, "sh", "-c", command)


def client_gets_lease(lab):
    return lab.at_client("busybox", "udhcpc", "-i", "eth0", "-n", "-q", "-t1", "-T1", "-s", "/bin/true")


def break_dnsmasq(lab):
    """Hide the program on the lab's host, because the keeper would otherwise restart it at once."""
    lab.run(HOST, "mount", "--bind", "/bin/false", find_dnsmasq())
    lab.run(HOST, "sh", "-c", f"kill -KILL {DNSMASQ_PID}")


def give_range_to_other_vms(lab):
    lab.stop_vm()
    lab.undefine(VM)
    for name, mac in OTHER_VMS.items():
        lab.define(name, mac)
    lab.define(VM, MAC)
    lab.start_vm()


def delete_other_vms(lab):
    for name in OTHER_VMS:
        lab.undefine(name)
    lab.configure_vm()


FAULTS = (
    Fault(
        "frozen dnsmasq",
        inject=shell(f"kill -STOP {DNSMASQ_PID}"),
        repair=shell(f"kill -CONT {DNSMASQ_PID}"),
        works=client_gets_lease,
        kind="dhcp",
        host=HOST,
        words=("network web", "stopped by a signal"),
        working_paths=(TO_VM,),
    ),
    Fault(
        "dead dnsmasq",
        inject=break_dnsmasq,
        repair=lambda lab: lab.run(HOST, "umount", "--lazy", find_dnsmasq()),
        works=client_gets_lease,
        kind="dhcp",
        host=HOST,
        words=("network web", "dnsmasq does not start"),
    ),
    Fault(
        "frozen libvirtd",
        inject=shell(f"kill -STOP {LIBVIRTD_PID}"),
        repair=shell(f"kill -CONT {LIBVIRTD_PID}"),
        works=lambda lab: lab.client_reaches(IPV4),
        breaks=False,
        kind="libvirt",
        host=HOST,
        words=("libvirt", "does not reply on host hv1"),
    ),
    Fault(
        "stopped libvirtd",
        inject=lambda lab: lab.machine(HOST).kill("libvirt"),
        repair=lambda lab: lab.run(HOST, *libvirt.START),
        works=lambda lab: lab.client_reaches(IPV4),
        breaks=False,
        kind="libvirt",
        host=HOST,
        words=("libvirt", "does not reply on host hv1"),
        working_paths=(TO_VM,),
    ),
    Fault(
        "full address range",
        inject=give_range_to_other_vms,
        repair=delete_other_vms,
        works=lambda lab: lab.vm_gets_lease(),
        kind="address-range",
        host=HOST,
        words=("network web is full", f"VM {VM} has no address"),
    ),
)


@pytest.mark.parametrize("fault", FAULTS, ids=str)
def test_fault_is_reported(lab, fault):
    check_fault(lab, fault)


def test_restarts_of_dnsmasq_and_of_the_daemon_cause_no_alarm(lab):
    lab.run(HOST, "sh", "-c", f"kill -KILL {DNSMASQ_PID}")
    assert read_status(lab)["problems"] == []
    lab.run(HOST, "vswitchctl", "restart")
    assert read_status(lab)["problems"] == []
