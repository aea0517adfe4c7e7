"""What counts as drift of a port's QoS."""

from types import SimpleNamespace
from typing import Any

import pytest

from vswitchctl.drivers.ovsdb.port_qos import HTB_QOS_TYPE, NOOP_QOS_TYPE, qos_drift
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
    assert drift(BRIDGE, NOOP_QOS_TYPE, port) == []


def test_what_was_altered_is_named_and_what_others_made_is_theirs() -> None:
    assert drift(BRIDGE, HTB_QOS_TYPE) == [f"qos:type={HTB_QOS_TYPE}"]
    assert drift(PORT, HTB_QOS_TYPE, **{"max-rate": "fast"}) == ["queues altered"]
    assert drift(PORT, HTB_QOS_TYPE, **{"max-rate": "1000"}) == []
    assert drift(None, HTB_QOS_TYPE) == []
