"""A host retries unanswered VLAN probes, and queries another daemon only if the result depends on it."""

from types import SimpleNamespace

import pytest

from vswitchctl.features.lan import health_vlans
from vswitchctl.features.lan.peer_readiness import PeerReadiness, PeerState

APPLIED = PeerState(parts={"site": SimpleNamespace(generation=1)})


@pytest.mark.parametrize(
    ("has_worked", "peer", "replies_to_retry", "expected", "is_queried"),
    [
        (True, APPLIED, True, True, False),
        (True, APPLIED, False, False, True),
        (True, PeerState(), False, None, True),
        (False, APPLIED, False, False, True),
        (False, PeerState(), False, None, True),
        (False, PeerState(), True, True, True),
    ],
)
def test_an_unanswered_probe(monkeypatch, has_worked, peer, replies_to_retry, expected, is_queried):
    replies, queried = iter((False, replies_to_retry)), []
    monkeypatch.setattr(
        health_vlans, "probe_paths", lambda _, __, paths, ___: {path.key: next(replies) for path in paths}
    )
    readiness = PeerReadiness(None)
    readiness.ask = lambda names: queried.extend(names) or dict.fromkeys(names, peer)
    observer = health_vlans.VlanObserver(SimpleNamespace(openflow=None), readiness)
    observer._has_replied = {"path"} if has_worked else set()
    path = SimpleNamespace(
        key="path", peer=SimpleNamespace(host="hv2"), uplink=SimpleNamespace(topology="site")
    )
    stored = SimpleNamespace(generation=1, topology=SimpleNamespace(name="site"))
    snapshot = SimpleNamespace(intent={"site": stored}, last_pass=SimpleNamespace(ovs=None))

    assert observer._probe(snapshot, [path]).get("path") is expected
    assert queried == ["hv2"] * is_queried
