"""Builds the libvirt XML of the VM that the tests run."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from xml.sax.saxutils import escape, quoteattr

from tests.support.paths import ROOT

KERNEL_ARGUMENTS = "console=ttyS0 quiet no_timer_check cryptomgr.notests mitigations=off"
"""Without no_timer_check, the kernel panics if a busy machine delays its first timer interrupts.

The last two shorten an emulated boot (Documentation/admin-guide/kernel-parameters.txt in Linux).
"""


@cache
def guest_files() -> Path:
    """Return the directory with the VM's kernel and initramfs, and build them if they are missing."""
    script = ROOT / "scripts" / "guest"
    done = subprocess.run([str(script)], capture_output=True, text=True, timeout=280, check=False)
    assert done.returncode == 0, f"scripts/guest\n{done.stdout}{done.stderr}"
    return Path(json.loads(done.stdout.splitlines()[-1])["kernel"]).parent


@dataclass(frozen=True)
class Nic:
    """One NIC of a VM.

    `net` has the address and the gateway that the guest configures, such as '10.1.0.5/24,10.1.0.1'.
    `source` names a libvirt network or a bridge, depending on `kind`. The bridge is a Linux bridge unless
    `openvswitch` is set. With `offload`, the guest may leave checksums to the host, as is libvirt's default.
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
    """Return the XML of a VM whose serial port is the socket `console`, with the further devices in `more`.

    The domain type `qemu` emulates the processor. With `kvm`, libvirt also uses vhost-net for the NICs.
    """
    words = [f"net={nic.mac},{nic.net}" for nic in nics if nic.net]
    # The kernel's command line takes no spaces in a word.
    plain = "".join(c for c in name if c.isascii() and c.isalnum())
    return (
        f"<domain type='{domain_type}'><name>{escape(name)}</name>"
        "<memory unit='MiB'>96</memory><vcpu>1</vcpu>"
        f"<os><type arch='x86_64' machine='pc'>hvm</type><kernel>{guest_files()}/vmlinuz</kernel>"
        f"<initrd>{guest_files()}/initramfs.gz</initrd>"
        f"<cmdline>{' '.join((KERNEL_ARGUMENTS, f'name={plain}', *words))}</cmdline></os>"
        "<features><acpi/></features><devices><controller type='usb' model='none'/>"
        f"<serial type='unix'><source mode='bind' path='{console}'/></serial>"
        f"<memballoon model='none'/>{''.join(nic.xml() for nic in nics)}{more}</devices></domain>"
    )
