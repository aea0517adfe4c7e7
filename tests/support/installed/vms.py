"""A VM that virt-install creates on a host. It boots the kernel and initramfs of scripts/guest."""

import re

from tests.support.installed.host import Host
from tests.support.vms.console import Console
from tests.support.vms.domain import KERNEL_ARGUMENTS, guest_files

IMAGES = "/var/lib/libvirt/images"

BOOT_TIMEOUT = 240
"""Seconds that an emulated VM may take to boot on a busy machine."""


def upload_image(host: Host) -> None:
    """Put the files that the VMs boot at the same path on each host, as shared storage would."""
    for name in ("vmlinuz", "initramfs.gz"):
        host.upload(guest_files() / name, f"{IMAGES}/{name}")


class Vm:
    """A VM that the test controls through its serial console. `host` is where the VM runs now."""

    def __init__(self, name: str, host: Host) -> None:
        self.name = name
        self.host = host
        self._console: Console | None = None
        self._socket = f"/var/lib/libvirt/qemu/{name}.console"

    def create(self, options: str) -> None:
        """Run virt-install with these options, and with those that the small image needs."""
        kernel_args = f"{KERNEL_ARGUMENTS} name={self.name}"
        self.host.run(f"""
            virt-install {options} --name {self.name} --virt-type qemu --osinfo debian11 \\
                --memory 128 --vcpus 1 --import --disk none --graphics none --noautoconsole \\
                --serial unix,path={self._socket},mode=bind \\
                --boot kernel={IMAGES}/vmlinuz,initrd={IMAGES}/initramfs.gz,kernel_args='{kernel_args}'
        """)

    def attach_console(self, host: Host) -> None:
        """Connect to the console on the host where the VM now runs, and wait for its shell."""
        self.close()
        self.host = host
        self._console = Console(host.path(self._socket))
        self._console.wait_for_shell(BOOT_TIMEOUT)
        # QEMU could otherwise corrupt the VM in its next migration (see `GuestLab.migrate_command`).
        host.run(f"virsh migrate-setmaxdowntime {self.name} 5000")

    def run(self, command: str) -> str:
        """Run a command that must succeed in the VM, and return its output."""
        assert self._console, f"the console of {self.name} is not attached"
        exit_code, output = self._console.run(command)
        assert exit_code == 0, f"in {self.name}, exit code {exit_code}: {command}\n{output}"
        return output

    def request_lease(self) -> str:
        """Configure the VM's NIC by DHCP, and return the leased address."""
        output = self.run("ip link set eth0 up; udhcpc -i eth0 -n -q -t 60 -T 1 -O search -s /lease")
        (address,) = re.findall(r"lease of ([\d.]+) obtained", output)
        return str(address)

    def close(self) -> None:
        if self._console:
            self._console.close()
            self._console = None
