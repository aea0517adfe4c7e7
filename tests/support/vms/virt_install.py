"""Create the tests' guest with the real virt-install."""

import shlex
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.vms.console import Console
from tests.support.vms.domain import KERNEL_ARGUMENTS, guest_files
from tests.support.vms.hypervisor import Hypervisor


def virt_install(host: Hypervisor, command: str, name: str) -> Console:
    """Run a virt-install command, and add the options that the tests' guest needs."""
    tty = host.console_path(name)
    return _install(host.run, f"{command} --connect {shlex.quote(host.uri)}", name, str(tty), tty)


def virt_install_in_lab(lab: Lab, host: str, command: str, name: str) -> Console:
    tty = f"/run/{name}.console"
    return _install(partial(lab.run, host), command, name, tty, lab.machine(host).path(tty))


def _install(run: Callable[..., object], command: str, name: str, tty: str, tty_from_here: Path) -> Console:
    files = guest_files()
    kernel_args = f"{KERNEL_ARGUMENTS} name={name}"
    boot = f"kernel={files}/vmlinuz,initrd={files}/initramfs.gz,kernel_args='{kernel_args}'"
    with ThreadPoolExecutor(1) as beside:
        console = beside.submit(Console.when_there, tty_from_here)
        run(
            *shlex.split(command),
            "--virt-type",
            "qemu",
            "--name",
            name,
            "--osinfo",
            "debian11",
            "--memory",
            "128",
            "--vcpus",
            "1",
            "--import",
            "--disk",
            "none",
            "--boot",
            boot,
            "--graphics",
            "none",
            "--noautoconsole",
            "--serial",
            f"unix,path={tty},mode=bind",
        )
    return console.result()
