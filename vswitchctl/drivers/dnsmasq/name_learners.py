"""Give each network with DNS rules a learner in the keeper, with one OpenFlow session for each bridge."""

import asyncio
from collections import defaultdict
from importlib import import_module
from pathlib import Path

from vswitchctl.drivers.dnsmasq.instance import NAME_RULES, Instance, RelayInput, list_instances
lazy from vswitchctl.drivers.dnsmasq.name_flows import NameFlows
lazy from vswitchctl.drivers.dnsmasq.name_learner import NameLearner
lazy from vswitchctl.drivers.openflow.driver import OpenFlowDriver


class NameLearners:
    """The learners of all networks. Their libraries are large, so they are imported on first use."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._by_network: dict[str, NameLearner] = {}
        self._by_namespace: dict[str, NameLearner] = {}
        self._versions: dict[str, tuple[int, int]] = {}
        self._sockets = Path()
        self._openflow: OpenFlowDriver | None = None

    def load_libraries(self) -> None:
        """Import the libraries now if a network needs them, so that no query waits for that."""
        for instance in list_instances(self._directory):
            found = instance.read_relay_input()
            if found:
                import_module("vswitchctl.drivers.dnsmasq.name_learner")
            if found and found.rules.patterns:
                import_module("vswitchctl.drivers.dnsmasq.name_flows")

    def find(self, instance: Instance) -> NameLearner | None:
        """Return the learner of a dnsmasq. A query may overtake the signal that its rules are new."""
        if self._versions.get(instance.namespace, (0, 0)) != _file_version(instance):
            self.follow()
        return self._by_namespace.get(instance.namespace)

    def follow(self) -> None:
        """Read the rules of all instances, and start, update or end the learners."""
        instances = list_instances(self._directory)
        self._versions = {instance.namespace: _file_version(instance) for instance in instances}
        networks = defaultdict[str, dict[Instance, RelayInput]](dict)
        for instance in instances:
            found = instance.read_relay_input()
            if found is not None:
                networks[found.network][instance] = found
                self._sockets = Path(found.sockets)
        self._by_network = {name: one for name, one in self._by_network.items() if not one.is_finished}
        self._by_namespace = {}
        for network in self._by_network.keys() - networks.keys():
            self._by_network[network].follow(None, {})
        for network, inputs in networks.items():
            # The daemon writes the files one after the other, so the newest has the present rules.
            newest = inputs[max(inputs, key=lambda instance: self._versions[instance.namespace])]
            learner = self._by_network.get(network) or self._start(newest)
            learner.follow(newest.rules, {found.bridge: instance for instance, found in inputs.items()})
            self._by_namespace |= {instance.namespace: learner for instance in inputs}
        bridges = {name for one in self._by_network.values() for name in one.bridges}
        if bridges or self._openflow is not None:
            self._start_openflow().connect(bridges)

    def _start(self, found: RelayInput) -> NameLearner:
        learner = NameLearner(self._directory, found.network, self._find_flows, found.rules)
        self._by_network[found.network] = learner
        return learner

    def _find_flows(self, bridge: str, network: str, tag: int) -> NameFlows:
        return NameFlows(self._start_openflow(), bridge, network, tag)

    def _start_openflow(self) -> OpenFlowDriver:
        """Return the driver. An audit needs no flows, so only the first DNS rule starts it."""
        if self._openflow is None:
            loop = asyncio.get_running_loop()

            def on_session(bridge: str, is_connected: bool) -> None:
                if is_connected:
                    loop.call_soon_threadsafe(self._restore_flows, bridge)

            self._openflow = OpenFlowDriver(lambda: self._sockets, on_session=on_session)
        return self._openflow

    def _restore_flows(self, bridge: str) -> None:
        for learner in self._by_network.values():
            if bridge in learner.bridges:
                learner.restore_flows()


def _file_version(instance: Instance) -> tuple[int, int]:
    try:
        status = (instance.directory / NAME_RULES).stat()
    except FileNotFoundError:
        return 0, 0
    return status.st_mtime_ns, status.st_ino
