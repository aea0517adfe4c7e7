"""A topology of two hosts with an encrypted overlay. In a lab, only hv1 is a member of the database."""

from typing import Any

VNI = 77


def encrypted_site(underlay: str = "192.0.2.{}/24", **overlay: object) -> dict[str, Any]:
    """Return the topology. `one` is on hv1, and `two` and the movable namespace `mover` are on hv2."""

    def namespace(bridge: str, number: int) -> dict[str, Any]:
        interface = {"network": "web", "ip": f"10.1.0.{number}/24"}
        return {"kind": "namespace", "bridge": bridge, "interfaces": {"eth0": interface}}

    return {
        "name": "site",
        "hosts": {
            f"hv{number}": {"address": underlay.format(number), "underlay": "eth1"} for number in (1, 2)
        },
        "networks": {"web": {"subnets": ["10.1.0.0/24"], "vni": VNI}},
        "nodes": {
            "fabric": {"kind": "overlay", "encryption": "wireguard", **overlay},
            "br-1": {"kind": "bridge", "host": "hv1"},
            "br-2": {"kind": "bridge", "host": "hv2"},
            "one": namespace("br-1", 1),
            "two": namespace("br-2", 2),
            "mover": {**namespace("br-2", 3), "movable": True},
        },
        "links": [{"ends": ["br-1", "fabric"]}, {"ends": ["br-2", "fabric"]}],
    }
