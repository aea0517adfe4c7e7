"""MAC addresses as a switch has learned or refused them."""

from tests.support.samples.address_owners import topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.connections import MacView

INTENT = {"t": Stored(topology({}), 1, {})}
MAC = "02:00:00:00:00:01"
"""Of a:i, on br-a."""


def seen(kind: str, bridge: str, port: str, mac: str = MAC, network: str = "lan") -> MacView:
    return MacView.model_validate(
        {
            "topology": "t",
            "tenant": "red",
            "network": network,
            "mac": mac,
            "kind": kind,
            "bridge": bridge,
            "port": port,
            "device": "eth1",
            "entity": f"links/{port}",
            "age": 5.0,
        }
    )
