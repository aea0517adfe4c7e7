"""The tests' guest as libvirt is told of it."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from xml.sax.saxutils import escape, quoteattr

from tests.support.paths import ROOT


@cache
def guest_files() -> Path:
    """The directory of the test guest's kernel and initramfs, made where it is not there yet."""
    script = ROOT / "scripts" / "guest"
    done = subprocess.run([str(script)], capture_output=True, text=True, timeout=280, check=False)
    assert done.returncode == 0, f"scripts/guest\n{done.stdout}{done.stderr}"
    return Path(json.loads(done.stdout.splitlines()[-1])["kernel"]).parent


@dataclass(frozen=True)
class Nic:
    """One NIC of a guest. net: what the guest gives it ('10.1.0.5/24,10.1.0.1').

    source: of kind bridge, a Linux or, with `openvswitch`, an Open vSwitch bridge; of kind network, its name.
    offload: the guest may leave checksums to the host, as it may by default.
    """

    mac: str
    net: str = ""
    kind: str = "ethernet"
    source: str = ""
    openvswitch: bool = False
    offload: bool = False
    portgroup: str = ""
    extra: str = ""

    def xml(self) -> str:
        group = f" portgroup={quoteattr(self.portgroup)}" if self.portgroup else ""
        source = f"<source {self.kind}={quoteattr(self.source)}{group}/>" if self.source else ""
        port = "<virtualport type='openvswitch'/>" if self.openvswitch else ""
        off = "csum='off' gso='off' tso4='off' tso6='off' ecn='off' ufo='off'"
        driver = "" if self.offload else f"<driver><host {off}/></driver>"
        return (
            f"<interface type='{self.kind}'><mac address='{self.mac}'/>{source}{port}"
            f"<model type='virtio'/>{driver}<rom enabled='no'/>{self.extra}</interface>"
        )


def domain(name: str, nics: Sequence[Nic], console: str, more: str = "", domain_type: str = "qemu") -> str:
    """Its XML. console: where QEMU serves the first serial port. more: further devices.

    The domain type `qemu` emulates the processor. With `kvm`, libvirt also uses vhost-net for the NICs.
    """
    words = [f"net={nic.mac},{nic.net}" for nic in nics if nic.net]
    # The kernel's command line takes no spaces in a word.
    plain = "".join(c for c in name if c.isascii() and c.isalnum())
    # Without no_timer_check, the kernel panics if a busy machine delays its first timer interrupts.
    return (
        f"<domain type='{domain_type}'><name>{escape(name)}</name>"
        "<memory unit='MiB'>96</memory><vcpu>1</vcpu>"
        f"<os><type arch='x86_64' machine='pc'>hvm</type><kernel>{guest_files()}/vmlinuz</kernel>"
        f"<initrd>{guest_files()}/initramfs.gz</initrd>"
        f"<cmdline>{' '.join(('console=ttyS0 quiet no_timer_check', f'name={plain}', *words))}</cmdline></os>"
        "<features><acpi/></features><devices><controller type='usb' model='none'/>"
        f"<serial type='unix'><source mode='bind' path='{console}'/></serial>"
        f"<memballoon model='none'/>{''.join(nic.xml() for nic in nics)}{more}</devices></domain>"
    )
