"""A private host for virtual machines: network, mounts and name of its own, a libvirtd and a vswitchctl.

`virsh` and the guests' serial consoles are independent witnesses of what the product did.
"""

import contextlib
import json
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.daemon import forked
from tests.support.daemon.stack import Stack, accepting
from tests.support.diagnostics import noted_on_failure
from tests.support.paths import ROOT
from tests.support.switch.instances import unique
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic, domain, guest_files
from vswitchctl.lab import libvirt
from vswitchctl.lab.machine import Machine
from vswitchctl.runtime.time_scale import scaled

COMMAND_SECONDS = scaled(120)

CURL_TIMEOUT = 28
"""CURLE_OPERATION_TIMEDOUT in libcurl-errors(3)."""

CAPABILITIES = "var/cache/libvirt/qemu/capabilities"

_probed: dict[str, str] = {}
"""The path and the text of each file in which an earlier libvirtd has cached the capabilities of QEMU.

Probing QEMU takes a second. libvirtd probes again if a file does not fit the machine (virQEMUCapsIsValid in
src/qemu/qemu_capabilities.c).
"""


class Hypervisor:
    """`.run(*argv)` runs a command on it; `.virsh(*argv)` is virsh; `.stack` its vswitchctl."""

    def __init__(self, directory: Path) -> None:
        guest_files()  # its /var is as ours when it starts
        self.directory = directory
        self.name = unique("vt-hv-")
        self.uri = "qemu:///system"
        self._domains: list[str] = []
        self.machine = Machine(directory / self.name)
        self.machine.directory.mkdir()
        files = {"etc/hosts": f"127.0.0.1 localhost {self.name}\n", **libvirt.files(self.name, "127.0.0.1")}
        self.machine.start(files | _probed)
        self.run("ip", "link", "set", "lo", "up")
        self.stack = HypervisorStack(self)

    @property
    def prefix(self) -> tuple[str, ...]:
        """What puts a command into the machine, where it ends with whoever started it."""
        enter = ("nsenter", "--target", str(self.machine.pid), "--all", f"--wd={ROOT}")
        return (*enter, "setpriv", "--pdeathsig", "KILL")

    def run(self, *argv: str, check: bool = True) -> str:
        done = subprocess.run(
            [*self.prefix, *argv], capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False
        )
        assert done.returncode == 0 or not check, f"{' '.join(argv)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def succeeds(self, *argv: str) -> bool:
        done = subprocess.run(
            [*self.prefix, *argv], capture_output=True, timeout=COMMAND_SECONDS, check=False
        )
        return done.returncode == 0

    def pings(self, address: str = "10.1.0.1", patience: int = 1) -> bool:
        """Whether the namespace `ns1` reaches an address by ping. patience: seconds for its answer."""
        return self.succeeds("ip", "netns", "exec", "ns1", "ping", "-c1", f"-W{patience}", address)

    def answers(self, address: str = "10.1.0.1") -> bool:
        """The same where an answer must come: an emulated guest may take long on a busy machine."""
        return self.pings(address, 30)

    def download(self, url: str, *options: str) -> str:
        """Return what the namespace `ns1` gets from a guest's web server."""
        return self.run("ip", "netns", "exec", "ns1", "curl", "--silent", "--show-error", *options, url)

    def is_dropped(self, address: str, port: int) -> bool:
        """Return whether a TCP connection from the namespace `ns1` is neither accepted nor refused."""
        options = ("--max-time", str(scaled(1)), "--write-out", "%{exitcode} %{num_connects}")
        said = self.run("ip", "netns", "exec", "ns1", "curl", *options, f"{address}:{port}", check=False)
        return said == f"{CURL_TIMEOUT} 0"

    # -- libvirtd ----------------------------------------------------------------------------------------

    def start_libvirtd(self) -> None:
        self.run(*libvirt.START)

    def kill_libvirtd(self) -> None:
        """End libvirtd at once; its domains go on."""
        self.machine.kill("libvirt")

    def virsh(self, *argv: str, check: bool = True) -> str:
        return self.run("virsh", "-q", "-c", self.uri, *argv, check=check)

    def define(self, name: str, *nics: Nic, more: str = "", domain_type: str = "qemu") -> None:
        """Define a domain; `boot` starts it."""
        file = self.directory / f"{len(self._domains)}.xml"
        file.write_text(domain(name, nics, str(self.console_path(name)), more, domain_type))
        self.virsh("define", str(file))
        self._domains.append(name)

    def console_path(self, name: str) -> Path:
        return self.directory / f"{name}.tty"

    def start(self, name: str) -> Console:
        """Start a defined domain; its console, which the guest may not have come to yet."""
        self.virsh("start", name)
        return Console(self.console_path(name))

    def boot(self, name: str) -> Console:
        """Start a defined domain and wait until the guest answers."""
        console = self.start(name)
        console.wait_for(" is ready")
        return console

    def tap(self, name: str, mac: str) -> str:
        """The device that stands for a NIC of a running domain, as virsh says."""
        rows = (line.split() for line in self.virsh("domiflist", name).splitlines())
        return next((row[0] for row in rows if row and row[-1] == mac and row[0] != "-"), "")

    def links(self) -> dict[str, dict[str, Any]]:
        return {link["ifname"]: link for link in json.loads(self.run("ip", "-j", "-d", "link", "show"))}

    def master(self, device: str) -> str:
        """The Linux bridge that a device is a port of. `ovs-system`, the kernel datapath, is not one."""
        master = str(self.links()[device].get("master", ""))
        return "" if master == "ovs-system" else master

    def close(self) -> None:
        """End every process inside; the namespaces, with every device, go with the last."""
        self.machine.remove()
        for file in (self.machine.directory / CAPABILITIES).glob("*.xml"):
            _probed[f"{CAPABILITIES}/{file.name}"] = file.read_text()


@dataclass
class HypervisorStack(Stack):
    """`vswitchctl up` and all that follows, on a hypervisor."""

    host: Hypervisor

    def __post_init__(self) -> None:
        super().__init__(self.host.directory)
        # Its own are at their usual places, which are found from here by another way.
        del self.env["VSWITCHCTL_RUN_DIR"], self.env["VSWITCHCTL_STATE_DIR"]
        self.run_dir = self.host.machine.path("/run/vswitchctl")
        self.state_dir = self.host.machine.path("/var/lib/vswitchctl")
        self.env |= {"VSWITCHCTL_LIBVIRT_URIS": self.host.uri}

    def daemon_pid(self) -> int:
        """As it is seen from here."""
        return self.host.machine.processes()["daemon"]

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return forked.run(arguments, self.env, ROOT, timeout=scaled(180), place=self.host.machine.pid)

    def apply_text(self, text: str, code: int = 0, accept: str = "") -> str:
        file = self.host.directory / "topology.yaml"
        file.write_text(text)
        return self.cli("apply", str(file), "--yes", "--overwrite", *accepting(accept), code=code)

    def entity(self, topology: str, entity: str) -> tuple[str, str]:
        """(status, reason) of an entity."""
        detail = self.get(f"/topologies/{topology}")
        return next((one["status"], one["reason"]) for one in detail["entities"] if one["entity"] == entity)

    def nothing_leaked(self, bridge: str) -> None:
        """No port without a device, and no flow of a port that is not there."""
        ports = json.loads(self.vsctl("--format=json", "--columns=name,ofport", "list", "Interface"))["data"]
        assert all(isinstance(ofport, int) and ofport > 0 for _, ofport in ports), ports
        numbers = {ofport for _, ofport in ports}
        for flow in self.ofctl("--no-names", "dump-flows", bridge).splitlines():
            if "in_port=" in flow:
                number = flow.partition("in_port=")[2].partition(",")[0].partition(" ")[0]
                assert int(number) in numbers, flow

    def port_bridge(self, device: str) -> str:
        """The Open vSwitch bridge that a device is a port of, '' where of none."""
        return self.vsctl("port-to-br", device, check=False) if device else ""

    def external_ids(self, device: str) -> dict[str, str]:
        """Of the Interface row of a device."""
        text = self.vsctl("--format=json", "--columns=external_ids", "find", "Interface", f"name={device}")
        rows = json.loads(text)["data"]
        return dict(rows[0][0][1]) if rows else {}


@contextlib.contextmanager
def hypervisor() -> Iterator[Hypervisor]:
    """A running one, without vswitchctl yet."""
    directory = Path(tempfile.mkdtemp(prefix="vm", dir="/tmp"))
    host = Hypervisor(directory)
    try:
        with noted_on_failure():
            host.start_libvirtd()
            yield host
    finally:
        host.close()
        shutil.rmtree(directory)
