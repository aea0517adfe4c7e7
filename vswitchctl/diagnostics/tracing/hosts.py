"""Trace packets across hosts: names and switches of all bridges on the path.

A trace begins with its own host. Once a packet is sent to another, or comes from there, that host's daemon is
asked for its bridges and ports, and for traces of its Open vSwitch.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from threading import Lock
from typing import TypeVar

from vswitchctl.cluster.peers import Peers
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.site_faults import SiteFaults
from vswitchctl.diagnostics.tracing.vm_names import vm_endpoints
from vswitchctl.errors import UserError
from vswitchctl.model.document.placement import is_here, is_switch, placement
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import OvsBridgeSpec, OvsPortSpec, Owner, PortKey
from vswitchctl.model.topology import split_end
from vswitchctl.model.views.common import View
from vswitchctl.model.views.inventory import BridgeView, PortView
from vswitchctl.model.views.trace import SwitchAnswers, SwitchCommand, SwitchCommands
from vswitchctl.pipeline.cookies import owners_of

API = "/api/v1"

V = TypeVar("V", bound=View)


class Hosts:
    """The hosts of one trace. names: of all hosts that it has come to by now.

    Threads may `cross` to different hosts, and `ask` them, at once; all else is for one thread.
    """

    def __init__(
        self,
        names: HostNames,
        owners: Mapping[int, Owner],
        appctl: Callable[..., str],
        peers: Peers | None,
        whole: Callable[[], Intent],
        faults: SiteFaults | None = None,
    ) -> None:
        """names, owners, appctl: of this host. whole: every topology, also those with no part here."""
        self.names = names
        self.faults = faults or SiteFaults(names.host)
        self._owners = owners
        self._near = frozenset(names.intent)
        self._appctl = appctl
        self._peers = peers
        self._whole = whole
        self._lock = Lock()
        self._known: set[tuple[str, str]] = set()
        self._far: dict[str, str] = {}

    @property
    def owners(self) -> Mapping[int, Owner]:
        """Cookie without its rule -> entity."""
        intent = self.names.intent.items()
        others = [
            owners_of(stored.topology, stored.places) for name, stored in intent if name not in self._near
        ]
        return ChainMap(self._owners, *others)  # type: ignore[arg-type]  # it is only read

    def appctl(self, bridge: str, *command: str) -> str:
        """A command to the Open vSwitch of that bridge. Raises UserError, Unreachable."""
        host = self._far.get(bridge)
        if host is None:
            self.faults.require_running(self.names.host)
            return self._appctl(*command)
        (answer,) = self.ask(host, [command])
        if isinstance(answer, UserError):
            raise answer
        return answer

    def host_of(self, bridge: str) -> str:
        """The other host that has this bridge; '' for this one."""
        return self._far.get(bridge, "")

    def ask(self, host: str, commands: Sequence[tuple[str, ...]]) -> list[str | UserError]:
        """Output of another host's Open vSwitch for each, or why it refuses.

        Raises UserError, Unreachable.
        """
        commands_asked = tuple(
            SwitchCommand.model_validate({"command": command, "arguments": arguments})
            for command, *arguments in commands
        )
        body = SwitchCommands(commands=commands_asked).model_dump_json().encode()
        (reply,) = self._asked(host, "/trace/switch", SwitchAnswers, body)
        return [UserError(answer.refused) if answer.refused else answer.text for answer in reply.answers]

    def topology(self, name: str) -> Stored:
        """A topology, also with no part here. Raises NotFound, Unreachable."""
        if name not in self.names.intent:
            self._know_all()
        return self.names.topology(name)

    def meet(self, text: str) -> None:
        """Add the host of an end or a node, 'web1:eth0' or 'TOPOLOGY/web1', where there is one.

        Raises UserError, Unreachable.
        """
        if not named_nodes(self.names.intent, text):
            self._know_all()
        for stored, node in named_nodes(self.names.intent, text):
            self.cross(stored, node)

    def read_faults(self, *texts: str) -> None:
        """Ask the hosts of these endpoints or nodes for their health, concurrently."""
        if not all(named_nodes(self.names.intent, text) for text in texts):
            self._know_all()
        nodes = [node for text in texts for node in named_nodes(self.names.intent, text)]
        self.faults.read_all(filter(None, (self._daemon_host(stored, node) for stored, node in nodes)))

    def _daemon_host(self, stored: Stored, node: str) -> str:
        """Return the host of a node, or '' if the node has no host or its host has no daemon."""
        place = placement(stored.topology).get(node)
        if place is None or is_switch(place):
            return ""
        return self.names.host if is_here(place, self.names.host, stored.home) else place or stored.home

    def _know_all(self) -> None:
        self.names = replace(self.names, intent={**self._whole(), **self.names.intent})

    def cross(self, stored: Stored, node: str) -> HostNames:
        """All names, with those of the host that has this node. Raises UserError, Unreachable."""
        if daemon_host := self._daemon_host(stored, node):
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
        topology, host = stored.topology.name, node_host or stored.home
        if (topology, host) not in self._known:
            self._known.add((topology, host))
            self._know(topology, host)
        return self.names

    def _know(self, topology: str, host: str) -> None:
        bridges = [view for view in self._asked(host, "/bridges", BridgeView) if view.topology == topology]
        ports = [view for view in self._asked(host, "/ports", PortView) if view.topology == topology]
        with self._lock:
            self._far |= {view.name: host for view in bridges if view.kind == "bridge"}
            self.names = self.names.beside(names_of(bridges, ports))

    def _asked(self, host: str, path: str, view: type[V], body: bytes = b"") -> list[V]:
        if self._peers is None:
            raise UserError(
                f"cannot follow the packet to host '{host}': this daemon does not know any other hosts"
            )
        headers = {"content-type": "application/json"} if body else {}
        question = Question(f"{API}{path}", (), "POST" if body else "GET", headers, body)
        return [view.model_validate_json(line) for line in self._peers.ask(host, question).lines()]


def names_of(bridges: Iterable[BridgeView], ports: Iterable[PortView]) -> HostNames:
    """Names of another host's bridges and ports, from its API."""
    keys = {PortKey(view.bridge, view.name): view for view in ports}
    return HostNames(
        {},
        {
            view.name: OvsBridgeSpec(Owner(view.topology, f"nodes/{view.name}"), view.datapath)
            for view in bridges
            if view.kind == "bridge"
        },
        {
            key: OvsPortSpec(Owner(view.topology, view.entity), "" if view.type == "system" else view.type)
            for key, view in keys.items()
        },
        {key: view.ofport for key, view in keys.items() if view.ofport is not None},
        towards={key: view.towards for key, view in keys.items() if view.towards},
    )


def named_nodes(intent: Intent, text: str) -> list[tuple[Stored, str]]:
    """Return each node that a text such as 'web1:eth0', 'TOPOLOGY/web1' or 'NETWORK/DOMAIN' can mean."""
    if vms := vm_endpoints(intent, text):
        return [(stored, split_end(end)[0]) for stored, end in vms]
    topology, _, name = text.rpartition("/")
    node = split_end(name)[0]
    return [
        (stored, node)
        for stored in intent.values()
        if topology in ("", stored.topology.name) and node in stored.topology.nodes
    ]
