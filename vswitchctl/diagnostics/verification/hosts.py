"""Send batches of trace commands to the local switch and to the daemons of remote hosts."""

from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from vswitchctl.cluster.daemons.peers import MAX_CONCURRENT_REQUESTS
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.inventory.endpoints import node_hosts
from vswitchctl.diagnostics.tracing.guarded_switch import GuardedSwitch
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.diagnostics.tracing.walk import Command
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.placement import is_switch
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import SwitchAnswer, SwitchAnswers, SwitchCommands
from vswitchctl.runtime.differences import without_keys


def run_switch_commands(switch: GuardedSwitch, asked: SwitchCommands) -> SwitchAnswers:
    """Run trace commands on behalf of another host, and return the output or the error of each command.

    Raise Unreachable if the local ovs-vswitchd does not reply.
    """
    answers = switch.many([(command.command, *command.arguments) for command in asked.commands])
    return SwitchAnswers(
        answers=tuple(
            SwitchAnswer(refused=answer.message)
            if isinstance(answer, UserError)
            else SwitchAnswer(text=answer)
            for answer in answers
        )
    )


class HostUnavailable(UserError):
    """Raised if a trace reaches a host that cannot be queried.

    If the host is down, `fault` describes the failure.
    """

    fault: HealthView | None = None


class Switches:
    """A client that runs trace commands on the switches of a topology. It is not thread-safe.

    The hosts are queried in parallel, so a batch takes only as long as the slowest host. A host that has
    failed once is not queried again, because every packet would otherwise wait for that host.
    """

    def __init__(self, hosts: Hosts, stored: Stored, commands: Unixctl) -> None:
        """Load the bridges and the ports of each host of the topology."""
        self._hosts = hosts
        self._commands = commands
        self._host_by_node = node_hosts(stored)
        self._unavailable: dict[str, HostUnavailable] = {}
        # Any one node of a host is enough to load that host.
        node_by_host = {place: node for node, place in self._host_by_node.items()}
        with ThreadPoolExecutor(MAX_CONCURRENT_REQUESTS) as threads:
            load_host = partial(self._load_host, stored)
            list(threads.map(load_host, node_by_host.keys(), node_by_host.values()))
        names = hosts.names
        unavailable_nodes = {node for node, place in self._host_by_node.items() if place in self._unavailable}
        bridges = without_keys(names.bridges, unavailable_nodes)
        self.names = replace(names, bridges=bridges)

    @property
    def silent(self) -> frozenset[str]:
        """Return the hosts and remote switches that have failed to reply so far."""
        return frozenset(self._unavailable)

    def _load_host(self, stored: Stored, host: str, node: str) -> None:
        if is_switch(host):
            reason = f"cannot trace packets on remote switch {host}, because it has no vswitchctl daemon"
            self._unavailable[host] = HostUnavailable(reason)
            return
        try:
            self._hosts.cross(stored, node)
        except (UserError, Unreachable) as error:
            self._mark_unavailable(host, error)

    def cross(self, node: str) -> HostNames:
        """Check that a trace can continue on the host that runs `node`.

        Return the names of all known bridges and ports. Raise HostUnavailable if the host cannot be queried.
        """
        error = self._unavailable.get(self._host_by_node.get(node, ""))
        if error is not None:
            raise error
        return self.names

    def many(self, commands: Sequence[Command]) -> list[str | UserError]:
        """Run commands with one request per host, and return the output or the error of each command.

        Raise Unreachable if the local switch does not reply.
        """
        indexes_by_host = defaultdict[str, list[int]](list)
        for index, command in enumerate(commands):
            _name, bridge, *_arguments = command
            indexes_by_host[self._hosts.host_of(bridge)].append(index)
        with ThreadPoolExecutor(MAX_CONCURRENT_REQUESTS) as threads:
            batches = [[commands[index] for index in indexes] for indexes in indexes_by_host.values()]
            replies = list(threads.map(self._run_on_host, indexes_by_host, batches))
        answers: dict[int, str | UserError] = {}
        for indexes, texts in zip(indexes_by_host.values(), replies, strict=True):
            answers.update(zip(indexes, texts, strict=True))
        return [answers[index] for index in range(len(commands))]

    def _run_on_host(self, host: str, commands: Sequence[Command]) -> list[str | UserError]:
        if not host:  # The empty name stands for this host.
            stopped = self._unavailable.get(self.names.host)
            return self._commands.many(commands) if stopped is None else [stopped] * len(commands)
        if host not in self._unavailable:
            try:
                return self._hosts.ask(host, commands)
            except (UserError, Unreachable) as error:
                self._mark_unavailable(host, error)
        return [self._unavailable[host]] * len(commands)

    def _mark_unavailable(self, host: str, error: UserError | Unreachable) -> None:
        self._unavailable[host] = HostUnavailable(f"on host '{host}': {error.message}", error.remedy)
        if isinstance(error, HostDown):
            self._unavailable[host].fault = error.fault
