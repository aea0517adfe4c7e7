"""Give a packet trace access to the bridges of all hosts on the packet's path.

A trace begins on the local host. If the path includes a remote host, the daemon of that host lists its
bridges and ports, and runs the trace commands on its own Open vSwitch.
"""

from collections import ChainMap
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from threading import Lock

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.flows.app_lines import normal_match
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.controlled.apps import Apps
from vswitchctl.diagnostics.tracing.entry import Sender, find_entry, find_sender, not_connected
from vswitchctl.diagnostics.tracing.site_faults import HostFaults, SiteFaults
from vswitchctl.errors import UserError
from vswitchctl.model.document.links import link_id, link_name
from vswitchctl.model.document.placement import is_here, is_switch, placement
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import OvsBridgeSpec, OvsPortSpec, Owner, PortKey
from vswitchctl.model.views.common import Status, View
from vswitchctl.model.views.connections import MacView
from vswitchctl.model.views.flows import FlowView
from vswitchctl.model.views.inventory import BridgeView, LinkView, PortView
from vswitchctl.model.views.switch_stats import PortCountersView
from vswitchctl.model.views.trace import (
    LookupRequest,
    LookupView,
    SwitchAnswers,
    SwitchCommand,
    SwitchCommands,
)
from vswitchctl.model.views.vpn import VpnClientView
from vswitchctl.pipeline.cookies import owners_of
from vswitchctl.pipeline.datapath_text import ports_by_bridge
from vswitchctl.pipeline.trace_text import TraceStep
from vswitchctl.reconcile.passes import Outcome
from vswitchctl.runtime.priority import give_way
from vswitchctl.topology.resolved.lookup import named_nodes

API = "/api/v1"


class Hosts:
    """A client that queries the hosts on the path of a traced packet.

    Only the methods `cross` and `ask` may be called concurrently, and each thread must query a different
    host.
    """

    def __init__(
        self,
        names: HostNames,
        owners: Mapping[int, Owner],
        appctl: Callable[..., str],
        peers: Peers | None,
        whole: Callable[[], Intent],
        faults: SiteFaults | None = None,
        apps: Apps | None = None,
        ports: Callable[[str], Iterable[PortCountersView]] = lambda _: (),
        outcomes: Mapping[str, Outcome] | None = None,
    ) -> None:
        """Initialise the client with the local host's bridges. Remote bridges are loaded on demand.

        `whole` is a function that reads the topologies of all hosts. `apps` and `ports` read the local
        switch, and `outcomes` comes from its last pass. Without `apps`, a trace does not enter the bridges
        of a controller.
        """
        self.names = names
        self.faults = faults or SiteFaults(names.host)
        self.controlled_bridges = [
            f"{spec.owner.topology}/{name}" for name, spec in names.bridges.items() if spec.controller
        ]
        self.remote_bridges: list[BridgeView] = []
        """The Open vSwitch bridges that other hosts have reported so far."""
        self._owners = owners
        self._local_topologies = frozenset(names.intent)
        self._appctl = appctl
        self._peers = peers
        self._read_all_topologies = whole
        self._apps = apps
        self._ports = ports
        self._down_ports: dict[str, set[int]] = {}
        self._datapath_ports: dict[str, dict[str, dict[int, int]]] = {}
        self._outcomes = outcomes or {}
        self._remote_links: dict[str, dict[tuple[str, str], Status]] = {}
        self._flow_of: dict[TraceStep, FlowView | None] = {}
        self._lock = Lock()
        self._loaded_hosts: set[tuple[str, str]] = set()
        self._remote_host_by_bridge: dict[str, str] = {}

    @property
    def owners(self) -> Mapping[int, Owner]:
        """Map flow cookies to the objects that produced the flows, such as networks or ACLs."""
        intent = self.names.intent.items()
        remote_owners = [
            owners_of(stored.topology, stored.places)
            for name, stored in intent
            if name not in self._local_topologies
        ]
        # ChainMap is typed for mutable mappings, but read-only mappings work because nothing writes to it.
        return ChainMap(self._owners, *remote_owners)  # type: ignore[arg-type]

    def appctl(self, bridge: str, *command: str) -> str:
        """Run an ovs-appctl command on the host that has the bridge, and return the output.

        Raise UserError if the command is rejected, and Unreachable if the host does not reply.
        """
        give_way()
        host = self._remote_host_by_bridge.get(bridge)
        if host is None:
            self.faults.require_running(self.names.host)
            return self._appctl(*command)
        (answer,) = self.ask(host, [command])
        if isinstance(answer, UserError):
            raise answer
        return answer

    def datapath_ports(self, bridge: str) -> Mapping[int, int]:
        """Map the OpenFlow ports of a bridge to the ports of its datapath. Tunnels can share one."""
        host = self.host_of(bridge)
        if host not in self._datapath_ports:
            self._datapath_ports[host] = ports_by_bridge(self.appctl(bridge, "dpif/show"))
        return self._datapath_ports[host].get(bridge, {})

    def find_entry(self, text: str, port: str = "") -> Sender:
        """Do the same as the function `find_entry`, on any host."""
        self.load_host_of(text)
        return self.require_attached(find_entry(self.names, text, port))

    def find_endpoint(self, text: str) -> Sender:
        """Do the same as `find_sender`, on any host."""
        self.load_host_of(text)
        return self.require_attached(find_sender(self.names, text))

    def require_attached(self, sender: Sender) -> Sender:
        """Raise UserError if an endpoint is absent from its Linux bridge, where no port would show that."""
        if self.bridged_link_status(sender) is Status.PENDING:
            raise not_connected(sender.end, sender.topology.name)
        return sender

    def bridged_link_status(self, sender: Sender) -> Status:
        """Return the status of an endpoint's link to a Linux bridge. Any other sender is in sync."""
        if not sender.via:
            return Status.IN_SYNC
        topology = sender.topology.name
        link = next(link for link in sender.topology.links if sender.end in link.ends)
        if host := self.host_of(sender.bridge):
            if host not in self._remote_links:
                views = self._request_views(host, "/links", LinkView)
                self._remote_links[host] = {(view.topology, view.name): view.status for view in views}
            return self._remote_links[host].get((topology, link_name(link)), Status.IN_SYNC)
        outcome = self._outcomes.get(topology)
        remark = outcome.remarks.get(Owner(topology, link_id(link))) if outcome else None
        return Status(remark.status) if remark else Status.IN_SYNC

    def is_down(self, bridge: str, port: int) -> bool:
        """Check the state of a port. A controller may set it down, which is not a fault."""
        if bridge not in self._down_ports:
            ports: Iterable[PortCountersView]
            if host := self.host_of(bridge):
                ports = self._request_views(
                    host, "/flows/ports", PortCountersView, query=(("bridge", bridge),)
                )
            else:
                ports = self._ports(bridge)
            self._down_ports[bridge] = {view.number for view in ports if view.down}
        return port in self._down_ports[bridge]

    @property
    def apps(self) -> Apps:
        assert self._apps is not None  # noqa: S101 - Without them, no trace enters a controller's bridge.
        return self._apps

    def may_enter(self, bridge: str) -> bool:
        """Check whether a bridge has a controller, and the trace may follow its flows."""
        return (
            bridge in self.names.controlled and self._apps is not None and bool(self.datapath_ports(bridge))
        )

    def flow_of(self, step: TraceStep) -> FlowView | None:
        """Return the flow of a step on a controller's bridge, with the lines that have installed it."""
        if step not in self._flow_of and step.priority is not None:
            self._flow_of[step] = None
            wanted = step.priority, normal_match(step.match)
            with suppress(UserError):  # The match has a field that a flow query does not know.
                for flow in self._overlapping_flows(step):
                    if (flow.priority, normal_match(flow.match)) == wanted:
                        self._flow_of[step] = flow
                        break
        return self._flow_of.get(step)

    def _overlapping_flows(self, step: TraceStep) -> Iterable[FlowView]:
        table = str(step.table)
        matches = (step.match,) if step.match else ()
        if host := self.host_of(step.bridge):
            query = ("bridge", step.bridge), ("table", table), *(("match", match) for match in matches)
            return self._request_views(host, "/flows", FlowView, query=query)
        return self.apps.similar_flows(step)

    def host_of(self, bridge: str) -> str:
        """Return the remote host that has the bridge, or '' if the bridge is local."""
        return self._remote_host_by_bridge.get(bridge, "")

    def host_name(self, bridge: str) -> str:
        """Return the host that has the bridge, even if it is the local one."""
        return self.host_of(bridge) or self.names.host

    def faults_at(self, bridge: str) -> HostFaults:
        return self.faults.of(self.host_name(bridge))

    def ask(self, host: str, commands: Sequence[tuple[str, ...]]) -> list[str | UserError]:
        """Run ovs-appctl commands on another host, and return the output or the error of each command.

        Raise UserError or Unreachable if the whole request fails.
        """
        switch_commands = tuple(
            SwitchCommand.model_validate({"command": command, "arguments": arguments})
            for command, *arguments in commands
        )
        body = SwitchCommands(commands=switch_commands).model_dump_json().encode()
        (reply,) = self._request_views(host, "/trace/switch", SwitchAnswers, body)
        return [UserError(answer.refused) if answer.refused else answer.text for answer in reply.answers]

    def look_up(self, host: str, request: LookupRequest) -> LookupView:
        """Ask a DNS service on another host. Raise NotFound, UserError or Unreachable."""
        (reply,) = self._request_views(host, "/trace/lookup", LookupView, request.model_dump_json().encode())
        return reply

    def vpn_clients(self, host: str, topology: str) -> list[VpnClientView]:
        return self._request_views(host, "/vpn-clients", VpnClientView, query=(("topology", topology),))

    def declared_macs(self, host: str, topology: str, mac: str) -> list[MacView]:
        """Return the entries of one declared MAC address on another host, with its IP addresses."""
        parameters = ("topology", topology), ("mac", mac), ("kind", "declared")
        return self._request_views(host, "/macs", MacView, query=parameters)

    def topology(self, name: str) -> Stored:
        """Return a stored topology, even if it does not use the local host.

        Raise NotFound if the topology does not exist, and Unreachable if the database cannot be read.
        """
        if name not in self.names.intent:
            self._load_all_topologies()
        return self.names.topology(name)

    def load_host_of(self, text: str) -> None:
        """Load the bridges and the ports of the host that has the named endpoint or node.

        `text` is a name such as 'web1:eth0' or 'TOPOLOGY/web1'. An unknown name is ignored. Raise UserError
        or Unreachable if the host cannot be queried.
        """
        if not named_nodes(self.names.intent, text):
            self._load_all_topologies()
        for stored, node in named_nodes(self.names.intent, text):
            self.cross(stored, node)

    def read_faults(self, *texts: str) -> None:
        """Ask the hosts of these endpoints or nodes for their health, concurrently."""
        if not all(named_nodes(self.names.intent, text) for text in texts):
            self._load_all_topologies()
        nodes = [match for text in texts for match in named_nodes(self.names.intent, text)]
        self.faults.read_all(filter(None, (self._daemon_host(stored, node) for stored, node in nodes)))

    def _daemon_host(self, stored: Stored, node: str) -> str:
        """Return the host on which a topology node runs, or '' if no vswitchctl daemon runs there."""
        place = placement(stored.topology).get(node)
        if place is None or is_switch(place):
            return ""
        if is_here(place, self.names.host, stored.home):
            return self.names.host
        return place or stored.home

    def _load_all_topologies(self) -> None:
        self.names = replace(self.names, intent={**self._read_all_topologies(), **self.names.intent})

    def cross(self, stored: Stored, node: str) -> HostNames:
        """Load the bridges and ports of the host that runs `node`, so that a trace can continue there.

        Return the bridges and ports of all hosts loaded so far. Raise UserError or Unreachable if the host
        cannot be queried.
        """
        daemon_host = self._daemon_host(stored, node)
        if daemon_host:
            self.faults.require_running(daemon_host)
        node_host = placement(stored.topology).get(node)
        if (
            node_host is None
            or is_here(node_host, self.names.host, stored.home)
            or node in self.names.bridges
        ):
            return self.names
        if is_switch(node_host):
            raise UserError(
                (
                    f"cannot trace the packet through node '{node}': the node is on a remote switch that "
                    "has no vswitchctl daemon"
                ),
                "on the remote switch, run: ovs-appctl ofproto/trace BRIDGE ...",
            )
        topology = stored.topology.name
        host = node_host or stored.home
        if (topology, host) not in self._loaded_hosts:
            self._loaded_hosts.add((topology, host))
            self._load_host(topology, host)
        return self.names

    def _load_host(self, topology: str, host: str) -> None:
        all_bridges = self._request_views(host, "/bridges", BridgeView)
        bridges = [view for view in all_bridges if view.topology == topology]
        ports = [view for view in self._request_views(host, "/ports", PortView) if view.topology == topology]
        ovs_bridges = [view.model_copy(update={"host": host}) for view in bridges if view.kind == "bridge"]
        with self._lock:
            self.remote_bridges += ovs_bridges
            self.controlled_bridges += [
                f"{view.topology}/{view.name}" for view in all_bridges if view.controlled
            ]
            self._remote_host_by_bridge |= {view.name: host for view in ovs_bridges}
            self.names = self.names.beside(build_host_names(bridges, ports))

    def _request_views[V: View](
        self, host: str, path: str, view: type[V], body: bytes = b"", query: tuple[tuple[str, str], ...] = ()
    ) -> list[V]:
        if self._peers is None:
            raise UserError(
                f"cannot follow the packet to host '{host}': this daemon does not know any other hosts"
            )
        headers = {"content-type": "application/json"} if body else {}
        question = PeerRequest(
            f"{API}{path}", query, method="POST" if body else "GET", headers=headers, content=body
        )
        return [view.model_validate_json(line) for line in self._peers.ask(host, question).lines()]


def build_host_names(bridges: Iterable[BridgeView], ports: Iterable[PortView]) -> HostNames:
    """Convert a remote host's lists of bridges and ports to the lookup tables that a trace uses."""
    views = {PortKey(view.bridge, view.name): view for view in ports}
    bridge_specs = {
        view.name: OvsBridgeSpec(Owner(view.topology, Section.NODES.id(view.name)), view.datapath)
        for view in bridges
        if view.kind == "bridge"
    }
    port_specs = {}
    for key, view in views.items():
        owner = Owner(view.topology, EntityId(view.entity))
        port_specs[key] = OvsPortSpec(owner, "" if view.type == "system" else view.type)
    return HostNames(
        intent={},
        bridges=bridge_specs,
        ports=port_specs,
        ofports={key: view.ofport for key, view in views.items() if view.ofport is not None},
        towards={key: view.towards for key, view in views.items() if view.towards},
    )
