"""What counts as drift of a port's QoS."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from vswitchctl.drivers.ovsdb.port_qos import KEEP_TC, SHAPED, qos_drift
from vswitchctl.model.state.resources import OWNER_KEY, Owner

BRIDGE, PORT = Owner("t", "hosts/hv1"), Owner("t", "links/a--b")


def drift(owner: Owner | None, kind: str, port: Owner = PORT, **config: str) -> list[str]:
    ids = {} if owner is None else {OWNER_KEY: owner.text}
    qos = SimpleNamespace(external_ids=ids, type=kind, other_config=config, queues={})
    row: Any = SimpleNamespace(qos=[qos])
    return list(qos_drift(row, SimpleNamespace(type=""), port))


@pytest.mark.parametrize("port", [PORT, BRIDGE])
def test_the_qos_that_a_bridge_s_ports_share_is_as_it_should_be(port: Owner) -> None:
    """The bridge with the device towards other hosts has the same owner as its port."""
    assert drift(BRIDGE, KEEP_TC, port) == []


def test_what_was_altered_is_named_and_what_others_made_is_theirs() -> None:
    assert drift(BRIDGE, SHAPED) == [f"qos:type={SHAPED}"]
    assert drift(PORT, SHAPED, **{"max-rate": "fast"}) == ["queues altered"]
    assert drift(PORT, SHAPED, **{"max-rate": "1000"}) == []
    assert drift(None, SHAPED) == []
