"""A migration that cannot finish ends soon with its reason, and leaves the VM running."""

import json
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.support.migration.guests import HYPERVISORS, GuestLab
from tests.support.vms.domain import domain
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

MIGRATE = ("vswitchctl", "migrate", "busy", "--to", "hv2")

AS_NOBODY = "<seclabel type='static' model='dac' relabel='no'><label>+65534:+65534</label></seclabel>"

FIREWALLS = {
    "ufw": ("DROP",),
    "firewalld": ("REJECT", "--reject-with", "icmp-admin-prohibited"),
    "rejecting": ("REJECT",),
}


@pytest.fixture
def lab(hosts: GuestLab) -> Iterator[GuestLab]:
    """Run the VM `busy` on hv1. As on a real host, its QEMU is not root."""
    xml = domain("busy", [], "/run/busy.console").replace("</domain>", f"{AS_NOBODY}</domain>")
    hosts.machine("hv1").path("/run/busy.xml").write_text(xml)
    hosts.virsh("hv1", "define", "/run/busy.xml")
    try:
        hosts.boot("hv1", "busy")
        yield hosts
    finally:
        for host in HYPERVISORS:
            hosts.output(host, "sh", "-c", "virsh destroy busy; virsh undefine busy")


@contextmanager
def firewall(lab: GuestLab, ports: str, kind: str) -> Iterator[None]:
    rule = ("INPUT", "-p", "tcp", "--dport", ports, "-j", *FIREWALLS[kind])
    lab.run("hv2", "iptables", "-I", *rule)
    try:
        yield
    finally:
        lab.run("hv2", "iptables", "-D", *rule)


def fail(lab: GuestLab, *options: str) -> str:
    """Return the output of a migration that must fail and leave the VM at home."""
    result = lab.on("hv1", *MIGRATE, *options)
    assert result.returncode == 1, result.stdout + result.stderr
    assert lab.where("busy") == "hv1"
    return result.stderr


def keep_memory_changing(lab: GuestLab) -> None:
    with closing(lab.console("hv1", "busy")) as console:
        console.wait_for_shell()
        loop = "while :; do dd if=/dev/fill of=/dev/null bs=6M count=1; done"
        assert console.succeeds(f"head -c 6m /dev/urandom >/dev/fill; ({loop} >/dev/null 2>&1 &)")
    lab.virsh("hv1", "migrate-setmaxdowntime", "busy", "50")


def test_a_blocked_port_is_named(lab: GuestLab) -> None:
    for kind in FIREWALLS:
        with firewall(lab, "16514", kind):
            assert re.search("cannot connect to libvirt .* allow TCP port 16514", fail(lab), re.S), kind
        with firewall(lab, "49152:49215", kind):
            error = fail(lab, "--tls")
            assert "allow TCP ports 49152 to 49215" in error, kind
            assert ("cannot reach port 49152" in error) == (kind != "rejecting"), error
    with firewall(lab, "49152:49215", "firewalld"):
        assert "libvirt could not migrate" in fail(lab, "--tls", "--skip-port-check")
        lab.run("hv1", *MIGRATE)
    assert lab.where("busy") == "hv2"


def test_a_partly_open_range_gives_a_warning(lab: GuestLab) -> None:
    with firewall(lab, "49160:49215", "firewalld"):
        output = lab.output("hv1", *MIGRATE, "--tls")
    assert output.count("warning: busy: port 49215") == 1, output
    assert lab.where("busy") == "hv2"


def test_a_busy_vm_is_reported_and_moves_with_auto_converge(lab: GuestLab) -> None:
    keep_memory_changing(lab)
    # The command runs on another host, so that the options and the progress pass through two daemons.
    command = (*MIGRATE, "--from", "hv1", "--bandwidth", "8")
    result = lab.on("hv2", *command, "--time-limit", str(int(scaled(30))))
    assert result.returncode == 1 and lab.where("busy") == "hv1"
    assert re.search(r"^busy after \d+ s: copying, memory copied: \d+ of \d+ MiB, pass", result.stderr, re.M)
    assert result.stderr.count("warning: busy: the migration has not converged") == 1, result.stderr
    assert "did not finish within" in result.stderr and "--auto-converge" in result.stderr

    last = json.loads(lab.run("hv2", *command, "--auto-converge", "--json"))
    assert last["throttle_percent"] >= 20 and lab.where("busy") == "hv2"


def test_the_time_limit_ends_the_wait_for_a_libvirt_that_hangs(lab: GuestLab) -> None:
    pid = lab.run("hv2", "cat", "/run/libvirtd.pid").strip()
    uri = f"qemu+tcp://{lab.management('hv2')}/system"
    lab.run("hv2", "kill", "-STOP", pid)
    try:
        error = lab.output("hv1", *MIGRATE, "--uri", uri, "--time-limit", "2")
    finally:
        lab.run("hv2", "kill", "-CONT", pid)
    assert "did not begin within its time limit" in error
    until(lambda: "None" in lab.virsh("hv1", "domjobinfo", "busy"), "libvirt has ended the job")
    assert lab.where("busy") == "hv1"


def test_a_refused_post_copy_names_the_setting(lab: GuestLab) -> None:
    if Path("/proc/sys/vm/unprivileged_userfaultfd").read_text() == "0\n":
        assert "sysctl vm.unprivileged_userfaultfd=1" in fail(lab, "--post-copy")
    else:  # The lab shares this setting with the machine, which has followed the remedy.
        lab.run("hv1", *MIGRATE, "--post-copy")
