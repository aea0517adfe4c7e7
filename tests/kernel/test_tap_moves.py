"""A port of the kernel datapath has the master `ovs-system`, from which only Open vSwitch can release it.

The VM comes from libvirt's test driver, and the test plays its guest on a real TAP device. No QEMU is needed.
"""

import fcntl
import json
import select
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack, running
from tests.support.traffic import frames
from tests.support.waiting import until

# These constants are from linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000

TAP = "tap1"
VM_MAC = "52:54:00:aa:00:01"
PEER_MAC = "02:00:00:00:00:09"

LIBVIRT_HOST = f"""
<node><domain type='test'>
  <name>web1</name><uuid>00000000-0000-4000-8000-000000000001</uuid>
  <memory>8192</memory><os><type>hvm</type></os>
  <devices><interface type='ethernet'>
    <mac address='{VM_MAC}'/><target dev='{TAP}'/><model type='e1000'/>
  </interface></devices>
</domain></node>
"""

SWITCH = {"kind": "bridge"}
LINUX_BRIDGE = {"kind": "linux-bridge", "network": "web"}
HOSTS_BRIDGE = {**LINUX_BRIDGE, "external": True, "device": "lan0"}


@pytest.fixture(scope="module")
def guest() -> Iterator[BinaryIO]:
    """The VM's end of a TAP device that is up and in no bridge, as libvirt leaves one of type `ethernet`."""
    with Path("/dev/net/tun").open("r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", TAP.encode(), IFF_TAP | IFF_NO_PI))
        run("ip", "link", "set", TAP, "up")
        yield device


@pytest.fixture(scope="module")
def daemon(guest: BinaryIO, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    """A daemon whose libvirt runs the VM, on a host with the Linux bridge `lan0`."""
    host = tmp_path_factory.mktemp("libvirt") / "host.xml"
    host.write_text(LIBVIRT_HOST)
    run("ip", "link", "add", "lan0", "up", "type", "bridge")
    try:
        with pytest.MonkeyPatch.context() as environment:
            environment.setenv("VSWITCHCTL_LIBVIRT_URIS", f"test://{host}")
            with running() as stack:
                yield stack
    finally:
        run("ip", "link", "delete", "lan0")


def apply(daemon: Stack, directory: Path, vm: str, bridge: str, settings: dict[str, object]) -> None:
    """Connect the VM and a namespace to one bridge. The kernel must refuse nothing on the way."""
    nic = {"network": "web", "ip": "10.1.0.11/24"}
    eth0 = {"network": "web", "ip": "10.1.0.9/24", "mac": PEER_MAC}
    nodes = {
        bridge: settings,
        vm: {"kind": "vm", "domain": "web1", "interfaces": {VM_MAC: nic}},
        "peer": {"kind": "namespace", "interfaces": {"eth0": eth0}},
    }
    links = [{"ends": [f"{vm}:{VM_MAC}", bridge]}, {"ends": ["peer:eth0", bridge]}]
    document = {
        "name": "site",
        "networks": {"web": {"subnets": "10.1.0.0/24"}},
        "nodes": nodes,
        "links": links,
    }
    file = directory / "site.json"
    file.write_text(json.dumps(document))
    log = daemon.state_dir / "daemon.log"
    earlier = log.read_text()
    daemon.apply(file)
    assert "the kernel refused" not in log.read_text().removeprefix(earlier)


def assert_connected(guest: BinaryIO, master: str) -> None:
    """Check the master of the TAP device, and that the namespace answers a new ARP request of the VM."""
    (link,) = json.loads(run("ip", "-j", "link", "show", TAP))
    assert link.get("master") == master
    while select.select([guest], [], [], 0)[0]:
        guest.read(2048)
    request = frames.arp(VM_MAC, op=1, sha=VM_MAC, spa="10.1.0.11", tpa="10.1.0.9")
    reply = frames.arp(PEER_MAC, op=2, sha=PEER_MAC, spa="10.1.0.9", tha=VM_MAC, tpa="10.1.0.11", dst=VM_MAC)

    def is_answered() -> bool:
        guest.write(request)
        while select.select([guest], [], [], 1)[0]:
            if guest.read(2048).ljust(len(reply), b"\0") == reply:
                return True
        return False

    until(is_answered, "the namespace answers the VM")


def test_a_nic_is_plugged_and_its_node_is_renamed(daemon: Stack, guest: BinaryIO, tmp_path: Path) -> None:
    for vm in ("web1", "shop1"):
        apply(daemon, tmp_path, vm, "br0", SWITCH)
        assert_connected(guest, "ovs-system")


@pytest.mark.parametrize(
    ("bridge", "settings", "device"),
    [
        pytest.param("lbr", LINUX_BRIDGE, "lbr", id="another node"),
        # The links keep their names, so the namespace keeps its veth pair, which must move too.
        pytest.param("br0", HOSTS_BRIDGE, "lan0", id="the same node"),
    ],
)
def test_ports_move_to_a_linux_bridge(
    daemon: Stack, guest: BinaryIO, tmp_path: Path, bridge: str, settings: dict[str, object], device: str
) -> None:
    apply(daemon, tmp_path, "shop1", "br0", SWITCH)
    assert_connected(guest, "ovs-system")
    apply(daemon, tmp_path, "shop1", bridge, settings)
    assert_connected(guest, device)
