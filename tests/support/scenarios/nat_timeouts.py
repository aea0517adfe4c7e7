"""Checks how long NAT and a VM's ACL remember an idle UDP connection."""

from __future__ import annotations

import re
import socket
import time
from pathlib import Path

import yaml

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import FAR, FILE, RED2
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until

PORT = 4500


def check_idle_udp_connection(stack: Stack, directory: Path, silence: float) -> None:
    """Check that both zones keep the connection for two minutes, and that a reply passes after a silence."""
    topology = yaml.safe_load(FILE.read_text())
    topology["acls"] = {"ssh": [{"direction": "in", "action": "allow", "protocol": "tcp", "ports": 22}]}
    topology["nodes"][RED2]["interfaces"]["eth0"]["acls"] = ["ssh"]
    (directory / "nat.yaml").write_text(yaml.safe_dump(topology))
    stack.apply(directory / "nat.yaml")
    until(lambda: stack.vsctl("list", "CT_Zone").count("_uuid") == 3, "the routers and the ACL have timeouts")
    appctl(stack, "revalidator/wait")
    with (
        socket_in(RED2, socket.AF_INET, socket.SOCK_DGRAM) as client,
        socket_in("far", socket.AF_INET, socket.SOCK_DGRAM) as server,
    ):
        server.bind((FAR, PORT))
        client.sendto(b"request", (FAR, PORT))
        _, mapping = server.recvfrom(100)
        assert mapping[0] == "198.51.100.10"
        for pause in (0, silence):
            timeouts = _timeouts(stack)
            assert len(timeouts) == 2 and min(timeouts) >= 120, timeouts
            time.sleep(pause)
            server.sendto(b"reply", mapping)
            assert client.recv(100) == b"reply"


def _timeouts(stack: Stack) -> list[int]:
    entries = appctl(stack, "dpctl/dump-conntrack", "-s")
    return [int(seconds) for seconds in re.findall(rf"dport={PORT}\b.*zone=.*timeout=(\d+)", entries)]
