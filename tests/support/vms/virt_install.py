"""Create the tests' guest with the real virt-install."""

from __future__ import annotations

import shlex
from concurrent.futures import ThreadPoolExecutor

from tests.support.vms.console import Console
from tests.support.vms.domain import guest_files
from tests.support.vms.hypervisor import Hypervisor


def virt_install(host: Hypervisor, command: str, name: str) -> Console:
    """Run a virt-install command, and add the options that the tests' guest needs."""
    tty, files = host.console_path(name), guest_files()
    kernel_args = f"console=ttyS0 quiet no_timer_check name={name}"
    boot = f"kernel={files}/vmlinuz,initrd={files}/initramfs.gz,kernel_args='{kernel_args}'"
    with ThreadPoolExecutor(1) as beside:
        console = beside.submit(Console.when_there, tty)
        host.run(
            *shlex.split(command), "--connect", host.uri, "--virt-type", "qemu", "--name", name,
            "--osinfo", "debian11", "--memory", "128", "--vcpus", "1", "--import", "--disk", "none",
            "--boot", boot, "--graphics", "none", "--noautoconsole", "--serial", f"unix,path={tty},mode=bind",
        )  # fmt: skip
    return console.result()
