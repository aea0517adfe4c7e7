"""Choose the edits of a topology file that add a client, give it a key, or remove it."""

from typing import Any

from vswitchctl.errors import Conflict, NotFound, UserError
from vswitchctl.model.document.node_change import links_at
from vswitchctl.model.document.nodes import Bridge, VpnClient, is_managed_bridge
from vswitchctl.model.document.placement import is_here, placement
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.topology_file import FileEdit
from vswitchctl.model.views.vpn import NewVpnClient
from vswitchctl.topology.editing.current_text import read_data
from vswitchctl.topology.editing.matching import as_list
from vswitchctl.topology.queries.outside_peer import inside_networks
from vswitchctl.topology.queries.vpn import vpn_clients
from vswitchctl.topology.similar_names import list_some, suggest_name


def find_client(topology: Topology, name: str) -> VpnClient:
    clients = vpn_clients(topology)
    if name not in clients:
        raise NotFound(
            f"topology '{topology.name}' has no VPN client '{name}'",
            suggest_name(name, clients, "the clients are") or "add one with 'vswitchctl vpn add'",
        )
    return clients[name]


def edit_to_add(stored: Stored, name: str, wanted: NewVpnClient, host: str) -> FileEdit:
    """Return the edit that admits a key. The first client of a tenant is placed on `host`."""
    topology = stored.topology
    if name in topology.nodes:
        _check_new_key(topology, name, wanted)
        return FileEdit(op="set", path=("nodes", name, "key"), value=wanted.key)
    network = _choose_network(topology, wanted.network)
    tenant = topology.networks[network].tenant
    node: dict[str, Any] = {"kind": "wireguard", "network": network, "key": wanted.key}
    if len(topology.tenants) > 1:
        node["tenant"] = tenant
    bridge = _choose_bridge(stored, tenant, host)
    if bridge:
        node["bridge"] = bridge
    for key, values in (("subnets", wanted.subnets), ("acls", wanted.acls)):
        if values:
            node[key] = list(values)
    return FileEdit(op="add", path=("nodes", name), value=node)


def _check_new_key(topology: Topology, name: str, wanted: NewVpnClient) -> None:
    node = topology.nodes[name]
    if not isinstance(node, VpnClient):
        raise Conflict(f"'{name}' is already a node of kind '{node.kind}'", "choose another name")
    if node.key not in (None, wanted.key) and not wanted.replace:
        raise Conflict(
            f"client '{name}' already has a key",
            "give each device a name of its own. To revoke the present key instead, add --replace",
        )
    (interface,) = node.interfaces.values()
    is_as_wanted = (
        wanted.network in (None, interface.network)
        and wanted.subnets in ((), interface.subnets)
        and wanted.acls in ((), interface.acls)
    )
    if not is_as_wanted:
        raise Conflict(f"client '{name}' has other settings", "change them in the topology file")


def _choose_network(topology: Topology, named: str | None) -> str:
    usable = [name for name in inside_networks(topology) if topology.networks[name].subnets]
    for_vms = [name for name in usable if topology.networks[name].libvirt]
    candidates = for_vms or usable
    if named in usable:
        return str(named)
    if named is None and len(candidates) == 1:
        return candidates[0]
    if not usable:
        raise UserError("a client needs an inside network with 'subnets'", "add one to the topology")
    problem = "several networks could take the client"
    if named is not None:
        problem = f"there is no inside network '{named}' with 'subnets'"
    raise UserError(problem, f"choose one with --network: {list_some(usable)}")


def _choose_bridge(stored: Stored, tenant: str, host: str) -> str:
    """Return the bridge that the node must name, or '' if the short form finds it."""
    topology = stored.topology
    hub_host = topology.tenants[tenant].vpn.host
    places = placement(topology)
    bridges = [name for name, node in topology.nodes.items() if type(node) is Bridge and node.switch is None]
    if len([name for name in bridges if hub_host in (None, places[name])]) == 1:
        return ""
    for name, node in vpn_clients(topology).items():
        if node.tenant == tenant:
            return next(other for other in links_at(topology, name)[0].nodes if other != name)
    for name in bridges:
        if is_managed_bridge(topology.nodes[name]) and is_here(places[name], hub_host or host, stored.home):
            return name
    raise UserError(
        f"topology '{topology.name}' has no bridge on this host", "run the command on one of its hosts"
    )


def edits_to_remove(topology: Topology, name: str, text: str) -> list[FileEdit]:
    """Return the edits that remove a client from the text, with its link if that is written out."""
    find_client(topology, name)
    edits = [FileEdit(op="remove", path=("nodes", name))]
    for index, link in enumerate(as_list(read_data(text).get("links"))):
        if any(str(end).partition(":")[0] == name for end in link["ends"]):
            edits.append(FileEdit(op="remove", path=("links", index)))
    return edits
