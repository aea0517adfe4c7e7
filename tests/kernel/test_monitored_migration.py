"""On the kernel datapath, a capture and a mirror follow a namespace that migrates between two hosts."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.labs import Lab
from tests.support.samples.encrypted_site import encrypted_site
from tests.support.scenarios.migrating_capture import MOVER, assert_capture_follows_two_migrations
from tests.support.scenarios.mirrors import recording
from tests.support.traffic.captures import (
    ECHO_REPLY,
    ECHO_REQUEST,
)
from tests.support.waiting import until

FULL_SIZE = 1450 - 28
"""The ICMP payload that fills the MTU of the tunnel."""


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    """Start a lab in which `mover` on hv2 is mirrored to the sensor `ids` on hv1."""
    document = encrypted_site(encryption="none")
    document["networks"]["span"] = {}
    nodes = document["nodes"]
    nodes["ids"] = {"kind": "namespace", "bridge": "br-1", "interfaces": {"eth0": {"network": "span"}}}
    nodes["mover"]["interfaces"]["eth0"]["mirror"] = {"to": "ids:eth0"}
    file = tmp_path / "site.json"
    file.write_text(json.dumps(document))
    with Lab(file).running() as lab:
        assert {host["datapath"] for host in lab.api("hv1", "/hosts")} == {"system"}
        yield lab


def assert_every_packet_is_copied(lab: Lab) -> None:
    def ping(*options: str) -> bool:
        return lab.succeeds("hv1", "ip", "netns", "exec", "one", "ping", "-i0.01", "-W5", *options, MOVER)

    with recording(lab.machine("hv1").path("/run/netns/ids")) as (sensor,):
        until(lambda: ping("-c1") and sensor.echoes(ECHO_REPLY), "the mirror has started")
        ping("-c30", f"-s{FULL_SIZE}")
        until(lambda: 30 in sensor.echoes(ECHO_REPLY, FULL_SIZE), "the copy of the last reply arrives")
        for icmp_type in (ECHO_REQUEST, ECHO_REPLY):
            assert sensor.echoes(icmp_type, FULL_SIZE) == Counter(range(1, 31))


def test_a_capture_and_a_mirror_follow_two_migrations(lab: Lab, tmp_path: Path) -> None:
    assert_every_packet_is_copied(lab)
    assert_capture_follows_two_migrations(lab, tmp_path)
    assert_every_packet_is_copied(lab)
