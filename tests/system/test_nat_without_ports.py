"""`plan` and `trace` agree with real packets about the protocols whose ports NAT does not see."""

import socket
from pathlib import Path

import pytest
import yaml

from tests.support.daemon.offline_changes import daemon_stopped, store
from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import BLUE1, BLUE2, FAR, FILE, translated
from tests.support.traffic.frames import socket_in
from tests.support.traffic.sctp import SCTP_INIT, sctp
from vswitchctl.model.datapath_limits import PORTLESS_NAT, SCTP_PORTS

pytestmark = pytest.mark.userspace_only

__all__ = ["translated"]

NAT_ADDRESS = "198.51.100.20"
IP_HEADER_BYTES = 20


def deliver(sender: str, address: str, receiver: str, protocol: int, port: int) -> int:
    """Send the first packet of an SCTP association, and return the destination port with which it arrives."""
    with (
        socket_in(receiver, socket.AF_INET, socket.SOCK_RAW, protocol) as receiving,
        socket_in(sender, socket.AF_INET, socket.SOCK_RAW, protocol) as sending,
    ):
        sending.sendto(sctp(50000, port, 0, SCTP_INIT), (address, 0))
        return int.from_bytes(receiving.recv(100)[IP_HEADER_BYTES + 2 : IP_HEADER_BYTES + 4])


def trace(stack: Stack, *arguments: str) -> str:
    return " ".join(stack.call("trace", *arguments).stdout.split())


def test_the_limits_of_nat_without_ports_are_reported(translated: Stack, tmp_path: Path) -> None:
    version = translated.vsctl("get", "Open_vSwitch", ".", "ovs_version")
    ignores_ports = SCTP_PORTS.applies("netdev", version)
    data = yaml.safe_load(FILE.read_text())
    data["routers"]["blue"]["forwards"] = [
        {"protocol": "sctp", "port": 3869, "to": f"{BLUE1}:3868"},
        {"protocol": "sctp", "port": 2905, "to": BLUE2},
    ]
    file = tmp_path / "nat.yaml"
    file.write_text(yaml.safe_dump(data))
    applied = translated.call("apply", str(file), "--yes")
    assert (applied.returncode, SCTP_PORTS.reason in applied.stderr) == (int(ignores_ports), ignores_ports)

    # The forwards of an earlier release keep working, and block no other change.
    with daemon_stopped(translated):
        store(translated, file.read_text())
    file.write_text(yaml.safe_dump(data | {"description": "changed"}))
    applied = translated.call("apply", str(file), "--yes")
    assert applied.returncode == 0, applied
    assert (SCTP_PORTS.reason in " ".join((applied.stdout + applied.stderr).split())) == ignores_ports

    inbound = ("wan-out", NAT_ADDRESS, "--packet", f"ip_src={FAR}", "--sctp")
    assert "may leave the port unchanged" in trace(translated, *inbound, "3869")
    assert "would carry a reply" in trace(translated, *inbound, "2905")
    assert deliver("far", NAT_ADDRESS, BLUE1, socket.IPPROTO_SCTP, 3869) == (3869 if ignores_ports else 3868)
    assert deliver("far", NAT_ADDRESS, BLUE1 if ignores_ports else BLUE2, socket.IPPROTO_SCTP, 2905) == 2905
    assert ("takes the packet to 10.1.0.11" in trace(translated, *inbound, "2905")) == ignores_ports

    server = "198.51.100.1"
    deliver(BLUE1, server, "isp", socket.IPPROTO_SCTP, 3868)
    assert SCTP_PORTS.reason not in trace(translated, BLUE1, server, "--sctp", "3868")
    assert (SCTP_PORTS.reason in trace(translated, BLUE2, server, "--sctp", "3868")) == ignores_ports

    esp = ("--packet", f"ip_proto={socket.IPPROTO_ESP:d}")
    deliver(BLUE1, server, "isp", socket.IPPROTO_ESP, 0)
    assert "to uplink wan-out" in trace(translated, BLUE1, server, *esp)
    assert PORTLESS_NAT.reason in trace(translated, BLUE2, server, *esp)
