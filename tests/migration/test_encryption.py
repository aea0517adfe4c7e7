"""A capture between the hosts shows a VM's memory and disk only if the migration asks for plain text."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from tests.support.documents import block
from tests.support.migration.guests import HYPERVISORS, OTHER, GuestLab
from tests.support.vms.domain import domain

IMAGES = "/var/lib/libvirt/secret-images"
DISK = (
    f"""<disk type='file'><driver type='raw'/><source file='{IMAGES}/disk.raw'/><target dev='vda'/></disk>"""
)
AS_QEMU = (
    "<seclabel type='static' model='dac' relabel='no'><label>libvirt-qemu:libvirt-qemu</label></seclabel>"
)
IN_MEMORY, ON_DISK = (os.urandom(12).hex() for _ in range(2))
CAPTURE = "/run/migration.pcap"


@contextmanager
def running(lab: GuestLab, xml: str) -> Iterator[None]:
    """Run the VM `vault` on hv1, with a secret in its memory."""
    lab.machine("hv1").path("/run/vault.xml").write_text(xml)
    lab.virsh("hv1", "define", "/run/vault.xml")
    try:
        lab.boot("hv1", "vault")
        with closing(lab.console("hv1", "vault")) as console:
            console.wait_for_shell()
            assert console.succeeds(f"yes {IN_MEMORY} | head -n 5000 >/tmp/secret")
        yield
    finally:
        for host in HYPERVISORS:
            lab.on(host, "virsh", "destroy vault; undefine vault")


@pytest.fixture
def lab(hosts: GuestLab) -> Iterator[GuestLab]:
    """As on a real host, QEMU is not root."""
    with running(
        hosts, domain("vault", [], "/run/vault.console").replace("</domain>", f"{AS_QEMU}</domain>")
    ):
        yield hosts


def leaked(lab: GuestLab, *options: str) -> set[str]:
    """Migrate the VM to the other host, and return the secrets that crossed the network."""
    source = lab.where("vault")
    target = OTHER[source]
    lab.virsh(source, "migrate-setmaxdowntime", "vault", "5000")
    tcpdump = f"tcpdump -i any -Z root -B 131072 -w {CAPTURE} host {lab.management(target)} & read line"
    with lab.process(source, "sh", "-c", f"{tcpdump}; sleep 1; kill $!; wait") as capture:
        assert any("listening on" in line for line in capture.stdout)
        lab.run("hv3", "vswitchctl", "migrate", "vault", "--from", source, "--to", target, *options)
        summary, _ = capture.communicate(timeout=60)
    assert lab.where("vault") == target
    file = lab.machine(source).path(CAPTURE)
    packets = file.read_bytes()
    file.unlink()
    assert "\n0 packets dropped by kernel" in summary and len(packets) > 20 * 2**20, summary
    return {secret for secret in (IN_MEMORY, ON_DISK) if secret.encode() in packets}


def refusal(lab: GuestLab, *options: str) -> str:
    result = lab.on("hv1", "vswitchctl", "migrate", "vault", "--to", "hv2", *options)
    assert result.returncode == 1 and lab.where("vault") == "hv1", result
    return " ".join(result.stderr.split())


def plain_uri(lab: GuestLab, host: str) -> tuple[str, str]:
    return "--uri", f"qemu+tcp://{lab.management(host)}/system"


def test_the_memory_is_readable_only_with_plain(lab: GuestLab) -> None:
    assert leaked(lab) == set()
    assert leaked(lab, "--tls") == set()
    assert leaked(lab, *plain_uri(lab, "hv2")) == set()
    assert leaked(lab, "--plain") == {IN_MEMORY}
    assert "in plain text" in refusal(lab, *plain_uri(lab, "hv2"), "--tunnelled")
    assert leaked(lab, *plain_uri(lab, "hv2"), "--tunnelled", "--plain") == {IN_MEMORY}


def test_a_disk_is_readable_only_with_plain(hosts: GuestLab) -> None:
    for host in HYPERVISORS:
        hosts.virsh(host, "pool-create-as", "secret", "dir", "--target", IMAGES, "--build")
    try:
        hosts.machine("hv1").path(f"{IMAGES}/disk.raw").write_text(ON_DISK * 2**17)
        with running(hosts, domain("vault", [], "/run/vault.console", DISK)):
            assert leaked(hosts, "--copy-disks") == set()
            assert leaked(hosts, "--copy-disks", "--overwrite-disks", "--plain") == {IN_MEMORY, ON_DISK}
    finally:
        for host in HYPERVISORS:
            hosts.virsh(host, "pool-destroy", "secret")
            hosts.run(host, "rm", "-r", IMAGES)


@pytest.mark.parametrize("host", HYPERVISORS)
def test_missing_certificates_of_qemu_are_named_and_the_manual_installs_them(
    lab: GuestLab, host: str
) -> None:
    lab.run(host, "mv", "/etc/pki/qemu", "/run/qemu-keys")
    try:
        for options in (("--tls",), plain_uri(lab, "hv2")):
            error = refusal(lab, *options)
            assert "in /etc/pki/qemu" in error and "add --plain" in error, error
        assert leaked(lab) == set()
        own_files = "cp ca-cert.pem cacert.pem; cp server-cert.pem hv1.pem; cp server-key.pem hv1.key"
        steps = block("sh", 'copy="install')
        lab.run(host, "sh", "-ec", f"cd /run/qemu-keys; {own_files}\n{steps}")
        assert leaked(lab, "--tls") == set()
    finally:
        lab.run(host, "sh", "-ec", "rm -rf /etc/pki/qemu; mv /run/qemu-keys /etc/pki/qemu")
