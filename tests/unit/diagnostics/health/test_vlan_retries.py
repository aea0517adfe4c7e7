"""A host retries unanswered VLAN probes, and queries another daemon only if the result depends on it."""

from types import SimpleNamespace

import pytest

from vswitchctl.features.lan import health_vlans
from vswitchctl.features.lan.peer_readiness import PeerReadiness, PeerState

APPLIED = PeerState(parts={"site": SimpleNamespace(generation=1)})
OLDER = PeerState(is_older=True)


@pytest.mark.parametrize(
    ("has_worked", "version", "peer", "replies_to_retry", "expected", "is_queried"),
    [
        (True, "0.7.0", APPLIED, True, True, False),
        (True, "0.7.0", APPLIED, False, False, True),
        (True, "0.7.0", PeerState(), False, None, True),
        (True, "0.2.0", APPLIED, False, False, True),
        (True, "0.2.0", OLDER, False, None, True),
        (False, "0.2.0", OLDER, False, None, True),
        (False, "0.7.0", APPLIED, False, False, True),
        (False, "0.7.0", PeerState(), False, None, True),
        (False, "0.7.0", PeerState(), True, True, True),
    ],
)
def test_an_unanswered_probe(monkeypatch, has_worked, version, peer, replies_to_retry, expected, is_queried):
    replies, queried = iter((False, replies_to_retry)), []
    monkeypatch.setattr(
        health_vlans, "probe_paths", lambda _, __, paths, ___: {path.key: next(replies) for path in paths}
    )
    hosts = {"hv2": SimpleNamespace(name="hv2", version=version)}
    readiness = PeerReadiness(SimpleNamespace(registered=lambda: hosts))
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
