"""An idle UDP connection through NAT outlasts the datapath's default timeout of 30 seconds."""

import re
import socket
import time
from pathlib import Path

import pytest
import yaml

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack, kill
from tests.support.scenarios.nat import FAR, FILE, RED2, translated
from tests.support.soak.markers import for_soak
from tests.support.traffic.frames import socket_in
from tests.support.traffic.pings import until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

__all__ = ["translated"]

PORT = 4500

SILENCES = [35, *for_soak([125])]
"""The zones of NAT and of the ACL must both outlast the default timeout, and also two minutes."""


def remaining_seconds(stack: Stack) -> list[int]:
    entries = appctl(stack, "dpctl/dump-conntrack", "-s")
    return [int(seconds) for seconds in re.findall(rf"dport={PORT}\b.*zone=.*timeout=(\d+)", entries)]


@pytest.mark.parametrize("silence", SILENCES)
def test_a_late_reply_passes_nat_and_an_acl(translated: Stack, tmp_path: Path, silence: int) -> None:
    topology = yaml.safe_load(FILE.read_text())
    topology["acls"] = {"ssh": [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": 22}]}
    topology["nodes"][RED2]["interfaces"]["eth0"]["acls"] = ["ssh"]
    (tmp_path / "nat.yaml").write_text(yaml.safe_dump(topology))
    translated.apply(tmp_path / "nat.yaml")
    until(
        lambda: translated.vsctl("list", "CT_Zone").count("_uuid") == 3,
        "the routers and the ACL have timeouts",
    )
    appctl(translated, "revalidator/wait")
    with (
        socket_in(RED2, socket.AF_INET, socket.SOCK_DGRAM) as client,
        socket_in("far", socket.AF_INET, socket.SOCK_DGRAM) as server,
    ):
        server.bind((FAR, PORT))
        client.sendto(b"request", (FAR, PORT))
        _, mapping = server.recvfrom(100)
        assert mapping[0] == "198.51.100.10"
        for pause in (0, silence):
            timeouts = remaining_seconds(translated)
            assert len(timeouts) == 2 and min(timeouts) >= 120, timeouts
            time.sleep(pause)
            server.sendto(b"reply", mapping)
            assert client.recv(100) == b"reply"
    translated.cli("destroy", "nat", "--yes")
    until(lambda: not translated.vsctl("list", "Datapath").strip(), "the timeouts are deleted")
    translated.apply(FILE)


@pytest.mark.userspace_only
def test_the_timeouts_return_after_a_restart_of_the_switch(translated: Stack) -> None:
    def has_long_timeout() -> bool:
        appctl(translated, "dpctl/flush-conntrack")
        with socket_in(RED2, socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.sendto(b"request", (FAR, PORT))
        until_pinged(RED2, FAR, "the datagram before this ping has passed")
        return min(remaining_seconds(translated), default=0) >= 120

    until(has_long_timeout, "the router has its timeouts")
    kill(int((translated.rundir / "ovs-vswitchd.pid").read_text()))
    until_pinged(RED2, FAR, "the switch is back")
    until(has_long_timeout, "the router has its timeouts again")
