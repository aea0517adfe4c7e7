"""Run traces of a verification in batches: on this host's switch, and on others' by their daemons."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from vswitchctl.cluster.peers import AT_ONCE
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.path import Command
from vswitchctl.diagnostics.tracing.site_faults import HostDown
from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.placement import is_switch, placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import HealthView
from vswitchctl.model.views.trace import SwitchAnswer, SwitchAnswers, SwitchCommands


def answers_of(commands: Unixctl, asked: SwitchCommands) -> SwitchAnswers:
    """The output or error of commands that another host's trace needs here. Raises Unreachable."""
    answers = commands.many([(one.command, *one.arguments) for one in asked.commands])
    return SwitchAnswers(
        answers=tuple(
            SwitchAnswer(refused=one.message) if isinstance(one, UserError) else SwitchAnswer(text=one)
            for one in answers
        )
    )


class HostUnavailable(UserError):
    """The path leads to another machine, which cannot be asked. `fault` is set if that host is down."""

    fault: HealthView | None = None


class Switches:
    """Of one verification, in one thread. names: of what can be asked, on all hosts of the topology.

    Hosts are asked in parallel: many take no longer than the slowest of them. A machine that fails once is
    not asked again, or each packet would wait for it.
    """

    def __init__(self, hosts: Hosts, stored: Stored, commands: Unixctl) -> None:
        """Asks each host of the topology what it has."""
        self._hosts = hosts
        self._commands = commands
        self._places = {node: place or stored.home for node, place in placement(stored.topology).items()}
        self._silent: dict[str, HostUnavailable] = {}
        nodes = {place: node for node, place in self._places.items()}
        with ThreadPoolExecutor(AT_ONCE) as threads:
            list(threads.map(partial(self._meet, stored), nodes, nodes.values()))
        names = hosts.names
        away = {node for node, place in self._places.items() if place in self._silent}
        bridges = {name: spec for name, spec in names.bridges.items() if name not in away}
        self.names = replace(names, bridges=bridges)

    @property
    def silent(self) -> frozenset[str]:
        """Return the hosts and remote switches that have failed to reply so far."""
        return frozenset(self._silent)

    def _meet(self, stored: Stored, host: str, node: str) -> None:
        if is_switch(host):
            reason = f"cannot trace packets on remote switch {host}, because it has no vswitchctl daemon"
            self._silent[host] = HostUnavailable(reason)
            return
        try:
            self._hosts.cross(stored, node)
        except (UserError, Unreachable) as error:
            self._fail(host, error)

    def cross(self, node: str) -> HostNames:
        """The names, where the machine that this node is on can be asked. Raises Beyond."""
        silent = self._silent.get(self._places.get(node, ""))
        if silent is not None:
            raise silent
        return self.names

    def many(self, commands: Sequence[Command]) -> list[str | UserError]:
        """Output or error of each command; one call for each host. Raises Unreachable for this one."""
        numbers = defaultdict[str, list[int]](list)
        for number, (_, bridge, *_) in enumerate(commands):
            numbers[self._hosts.host_of(bridge)].append(number)
        with ThreadPoolExecutor(AT_ONCE) as threads:
            batches = [[commands[number] for number in its] for its in numbers.values()]
            replies = list(threads.map(self._ask, numbers, batches))
        answers: dict[int, str | UserError] = {}
        for its, texts in zip(numbers.values(), replies, strict=True):
            answers.update(zip(its, texts, strict=True))
        return [answers[number] for number in range(len(commands))]

    def _ask(self, host: str, commands: Sequence[Command]) -> list[str | UserError]:
        if not host:
            stopped = self._silent.get(self.names.host)
            return self._commands.many(commands) if stopped is None else [stopped] * len(commands)
        if host not in self._silent:
            try:
                return self._hosts.ask(host, commands)
            except (UserError, Unreachable) as error:
                self._fail(host, error)
        return [self._silent[host]] * len(commands)

    def _fail(self, host: str, error: UserError | Unreachable) -> None:
        self._silent[host] = HostUnavailable(f"on host '{host}': {error.message}", error.remedy)
        if isinstance(error, HostDown):
            self._silent[host].fault = error.fault
