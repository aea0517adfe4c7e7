"""Give the interfaces of a host port an ACL if the file names none, so that the host is closed by default."""

from typing import Final

from vswitchctl.topology.loading.marked_data import MarkedDict, mark
from vswitchctl.topology.short_forms.expansion import Expansion, copy_of

ACL: Final = "host-port"
RULES: Final = [
    {"direction": "out", "action": "allow", "description": "The host may connect to every endpoint."},
    {"direction": "in", "action": "deny", "description": "The host receives only replies."},
]


def imply_host_port_acl(expansion: Expansion, *, partial: bool) -> None:
    """Add the ACL `host-port` to each interface of a host port without the key `acls`.

    The ACL is defined too, unless the file defines it. A fragment (`partial=True`) cannot add an ACL to its
    topology, so it must name one.
    """
    if partial:
        return
    for name, node in expansion.entries("nodes"):
        interfaces = node.get("interfaces")
        if node.get("kind") != "host-port" or not isinstance(interfaces, MarkedDict):
            continue
        complete = copy_of(node)
        complete["interfaces"] = copy_of(interfaces)
        for device, interface in interfaces.items():
            if isinstance(interface, MarkedDict) and "acls" not in interface:
                complete["interfaces"][device] = copy_of(interface)
                complete["interfaces"][device].put("acls", ACL, interfaces.places[device])
                _define_acl(expansion, name)
        expansion.replace("nodes", name, complete)


def _define_acl(expansion: Expansion, node: str) -> None:
    data = expansion.data
    place = expansion.data["nodes"].places[node]
    written = data.get("acls")
    if not isinstance(written, MarkedDict | None) or ACL in (written or ()):
        return
    acls = MarkedDict(place) if written is None else copy_of(written)
    acls.put(ACL, mark(RULES, place), place)
    data.put("acls", acls, data.places.get("acls", place))
    expansion.origins["acls", ACL] = ("nodes", node)
