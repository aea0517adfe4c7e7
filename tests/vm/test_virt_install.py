"""A machine that virt-install makes, as README.md says: its address, its name, and TCP and UDP."""

import re
import socket
import struct
from pathlib import Path

import pytest

from tests.support.documents import blocks
from tests.support.traffic.frames import packet_socket
from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack
from tests.support.vms.virt_install import virt_install
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

README = Path(__file__).parents[2] / "README.md"

SO_TIMESTAMPNS = 35
"""asm-generic/socket.h."""

DISCOVER, ACK = 1, 5
"""DHCP message types, RFC 2132 section 9.6."""

MESSAGE_TYPE = 14 + 20 + 8 + 240 + 2
"""Where the message type is in a frame of IPv4, as the first option, which clients and dnsmasq make it."""


def dhcp_type(frame: bytes) -> int:
    """The type of a DHCP message, 0 for another frame."""
    ports = frame[34:38]
    if frame[12:14] != b"\x08\x00" or ports not in (struct.pack("!HH", 68, 67), struct.pack("!HH", 67, 68)):
        return 0
    return frame[MESSAGE_TYPE] if frame[MESSAGE_TYPE - 2] == 53 else 0


def lease_seconds(tap: socket.socket) -> float:
    """Seconds from the first DHCPDISCOVER to the DHCPACK among the frames that wait at a TAP."""
    seen: dict[int, float] = {}
    while ACK not in seen:
        frame, ancillary, _, _ = tap.recvmsg(2048, 64)
        seconds, nanoseconds = struct.unpack("=qq", ancillary[0][2])
        seen.setdefault(dhcp_type(frame), seconds + nanoseconds / 1e9)
    return seen[ACK] - seen[DISCOVER]


def install(host: Hypervisor, name: str) -> Console:
    """Type the README's command, with what the tests' guest needs in place of the dots."""
    (command,) = re.findall(r"`(virt-install [^`]*) \.\.\.`", README.read_text())
    return virt_install(host, command, name)


@pytest.mark.alone
def test_a_machine_of_virt_install_has_address_name_and_connections(
    host: Hypervisor, stack: HypervisorStack
) -> None:
    """Its NIC is virt-install's default, which leaves checksums and the segmentation of TCP to the host."""
    (example,) = blocks("yaml", "README.md")
    stack.apply_text(example.text)
    guest = install(host, "web1")
    guest.wait_for(" is ready")
    # The database writes to a disk, which on a busy machine takes longer than the guest does to boot.
    until(lambda: "web1" in stack.get("/topologies/shop")["document"]["nodes"], "it is in its network")
    until(lambda: stack.in_sync("shop"), f"its port is ready\n{stack.log()}")
    (nic,) = stack.json("vm", "list")[0]["nics"]
    with packet_socket(f"/proc/{host.machine.pid}/ns/net", nic["device"]) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        assert guest.succeeds("ip link set eth0 up; udhcpc -i eth0 -n -q -t 9 -T 1 -O search -s /lease")
        took = lease_seconds(tap)
    print(f"from DHCPDISCOVER to DHCPACK: {1000 * took:.0f} ms")
    assert took < scaled(5)

    (address,) = stack.get("/topologies/shop")["document"]["nodes"]["web1"]["interfaces"][nic["mac"]]["ip"]
    address = address.partition("/")[0]
    assert address in guest.run("nslookup web1.web.internal")[1]
    assert guest.succeeds("netcat -z -w 9 10.1.0.1 53")
    stack.apply_text(example.text)  # Applying the file again must keep the VM in its network.
    in_app1 = ("ip", "netns", "exec", "app1")
    ask_once = ("busybox", "nslookup", "-retry=1", "-timeout=30")  # the answer may be late, but not lost
    assert address in host.run(*in_app1, *ask_once, "web1.web.internal", "10.1.0.1")
    fetch = ("curl", "-s", "--max-time", "60", "-r", "0-999999", "-w", "%{size_download}", "-o", "/dev/null")
    assert host.run(*in_app1, *fetch, f"http://{address}/zeros") == "1000000"
    assert "checksums" not in stack.cli("plan", str(host.directory / "topology.yaml"))

    host.virsh("destroy", "web1")
    host.virsh("undefine", "web1")
    until(lambda: not [name for name in host.links() if name.startswith("web1")], "nothing of it is left")
