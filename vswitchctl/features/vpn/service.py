"""List the VPN clients, and prepare the changes with which the API adds and removes them."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.changes.topology_files import TopologyFiles
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.firewall_copy.constants import PUBLIC_ADDRESSES
from vswitchctl.drivers.netlink.wireguard.hub import is_recent, read_handshakes
from vswitchctl.drivers.through_host.routes import RouteLookup
from vswitchctl.errors import Conflict, InvalidTopology, NotFound, Unreachable, UserError
from vswitchctl.features.vpn.client_config import build_config
from vswitchctl.features.vpn.file_edits import edit_to_add, edits_to_remove, find_client
from vswitchctl.features.vpn.hub_keys import HubKeys
from vswitchctl.model.document.placement import placement
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vpn import DEVICE
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Intent, Stored, nodes_at
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.topology_file import TopologyFileView
from vswitchctl.model.views.vpn import HubKeyView, NewVpnClient, VpnClientView, VpnConfigView
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.editing.file_edits import edit_text
from vswitchctl.topology.editing.line_ends import BYTE_ORDER_MARK
from vswitchctl.topology.load import load_yaml
from vswitchctl.topology.queries.vpn import hub_name, list_hubs, vpn_clients
from vswitchctl.topology.revoked_keys import list_removed_keys
from vswitchctl.topology.similar_names import suggest_name
from vswitchctl.topology.standalone_nodes import standalone_nodes

LIST_PATH: Final = "/api/v1/vpn-clients"


class EditedFile(NamedTuple):
    """The request for an edited file, with the file as it was, and its new text."""

    request: DocumentRequest
    before: TopologyFileView
    text: str


class VpnService:
    """The class is thread-safe. `read_intent` returns the topologies of this host."""

    def __init__(
        self, read_intent: Callable[[], Intent], files: TopologyFiles, peers: Peers, state_dir: Path
    ) -> None:
        self._read_intent = read_intent
        self._files = files
        self._peers = peers
        self._keys = HubKeys(state_dir)
        self._last_edit: tuple[Topology, object, EditedFile] | None = None
        """A write follows its plan, and need not parse the file again."""

    def views(self) -> tuple[VpnClientView, ...]:
        """Return the clients whose hubs are on this host."""
        return tuple(view for stored in self._read_intent().values() for view in self._views_of(stored))

    def _views_of(self, stored: Stored, only_tenant: str = "") -> Iterator[VpnClientView]:
        topology = stored.topology
        nodes = vpn_clients(topology)
        local = nodes.keys() & nodes_at(stored, self._peers.host) if nodes else ()
        for tenant, names in group_by(sorted(local), lambda name: nodes[name].tenant).items():
            if only_tenant not in ("", tenant):
                continue
            handshakes = read_handshakes(hub_name(topology.name, tenant))
            vpn = topology.tenants[tenant].vpn
            address = vpn.address or _find_own_address() or self._peers.host
            endpoint = f"[{address}]:{vpn.port}" if ":" in address else f"{address}:{vpn.port}"
            try:
                hub_key = self._keys.read(topology.name, tenant).public
            except UserError:
                hub_key = ""
            for name in names:
                key = nodes[name].key or ""
                interface = nodes[name].interfaces[DEVICE]
                yield VpnClientView(
                    host=self._peers.host,
                    topology=topology.name,
                    name=name,
                    tenant=tenant,
                    network=interface.network,
                    addresses=interface.bare_ips,
                    subnets=interface.subnets,
                    key=key,
                    last_handshake=handshakes.get(key),
                    connected=is_recent(handshakes.get(key)),
                    hub_key=hub_key,
                    hub_endpoint=endpoint,
                )

    def config(self, stored: Stored, name: str) -> VpnConfigView:
        """Return the configuration of a client. Raises NotFound, Conflict and Unreachable."""
        return build_config(stored.topology, self._require_hub(stored, name))

    def _require_hub(self, stored: Stored, name: str) -> VpnClientView:
        """Return a client with the key and the address of its hub, which only the hub's host knows."""
        topology = stored.topology
        tenant = find_client(topology, name).tenant
        host = self._host_of(topology, name, stored)
        if host == self._peers.host:
            views = list(self._views_of(stored, tenant))
        else:
            reply = self._peers.ask(host, PeerRequest(LIST_PATH, (("topology", topology.name),)))
            views = [VpnClientView.model_validate_json(line) for line in reply.lines()]
        # The other host may not have a new client yet, so take only the hub's values from its list.
        sibling = next((view for view in views if view.tenant == tenant), None)
        if sibling is None:
            raise Unreachable(f"host '{host}' does not run the hub of tenant '{tenant}' yet", "try again")
        if not sibling.hub_key:
            raise Conflict(
                f"the hub of tenant '{tenant}' lacks its private key",
                "for the remedy, run: vswitchctl status",
            )
        return sibling.model_copy(update={"name": name})

    def _host_of(self, topology: Topology, client: str, stored: Stored) -> str:
        return placement(topology)[client] or stored.home or self._peers.host

    def edit(self, stored: Stored, name: str, wanted: NewVpnClient | None) -> EditedFile:
        """Return the file with a client, or without it if `wanted` is None. Nothing is stored."""
        question = stored.generation, name, wanted
        last = self._last_edit
        if last is None or last[0] is not stored.topology or last[1] != question:
            last = stored.topology, question, self._edit(stored, name, wanted)
            self._last_edit = last
        return last[2]

    def _edit(self, stored: Stored, name: str, wanted: NewVpnClient | None) -> EditedFile:
        before = self._files.view(stored.topology.name, stored.generation, upgrade_keys=True)
        if wanted is None:
            edits = edits_to_remove(stored.topology, name, before.text)
        else:
            edits = [edit_to_add(stored, name, wanted, self._peers.host)]
        text = edit_text(before.text, edits, before.standalone_nodes)
        standalone = partial(standalone_nodes, former=stored.declared)
        loaded = load_yaml(text.removeprefix(BYTE_ORDER_MARK), before.file, standalone)
        if loaded.errors or loaded.topology is None:
            raise InvalidTopology(loaded.errors)
        document = TopologyDocument(topology=loaded.topology, sources=loaded.sources)
        revokes = wanted is None or name in list_removed_keys(stored.topology, loaded.topology)
        request = DocumentRequest(document, is_edit=True, revoked_client=name if revokes else "")
        return EditedFile(request, before, text)

    def prepare_hub(self, stored: Stored, after: Topology, name: str) -> None:
        """Make sure that a new client can get a configuration. Only a hub without clients gets a new key."""
        tenant = find_client(after, name).tenant
        hub = next((hub for hub in list_hubs(stored.topology) if hub.tenant == tenant), None)
        host = self._host_of(after, name, stored)
        if hub is not None:
            self._require_hub(stored, hub.clients[0].name)
        elif host != self._peers.host:
            raise Conflict(
                f"the first client of tenant '{tenant}' needs a key for the hub, which is on host '{host}'",
                "add it on that host",
            )
        elif not self._keys.path(after.name, tenant).exists():
            self._keys.create(after.name, tenant)
        else:
            self._keys.read(after.name, tenant)  # This refuses an unusable file.

    def replace_hub_key(self, stored: Stored, tenant: str) -> HubKeyView:
        topology = stored.topology
        if tenant not in topology.tenants:
            raise NotFound(
                f"topology '{topology.name}' has no tenant '{tenant}'",
                suggest_name(tenant, topology.tenants, "the tenants are"),
            )
        for name, node in vpn_clients(topology).items():
            host = self._host_of(topology, name, stored)
            if node.tenant == tenant and host != self._peers.host:
                raise Conflict(f"the hub of tenant '{tenant}' is on host '{host}'", "make its key there")
        self._keys.create(topology.name, tenant)
        file = self._keys.path(topology.name, tenant)
        return HubKeyView(key=self._keys.read(topology.name, tenant).public, file=str(file))


def _find_own_address() -> str:
    """Return the host's address on its default route, or ''. The lookup sends no packet."""
    with RouteLookup() as lookup:
        sources = [source for version in (4, 6) for source in lookup.way(PUBLIC_ADDRESSES[version]).sources]
    return str(sources[0]) if sources else ""
