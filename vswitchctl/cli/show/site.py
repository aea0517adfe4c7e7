"""Read the lists that `show` needs from the daemon. Each list is requested only once."""

from __future__ import annotations

from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Any

from vswitchctl.cli.common.topology_argument import topology_name
from vswitchctl.cli.show.health import HealthIndex

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client

WITHOUT_TOPOLOGY_FILTER = frozenset({"/topologies", "/hosts", "/tokens"})


class Site:
    """The objects of all topologies, or of the topology that `--topology` selects."""

    def __init__(self, client: Client, topology: str | None, missing_hosts: dict[str, str]) -> None:
        """Prepare to read. The client adds each host that does not reply to `missing_hosts`."""
        self.client = client
        self.missing_hosts = missing_hosts
        self._topology_argument = topology
        self._lists: dict[tuple[object, ...], tuple[Any, ...]] = {}

    @cached_property
    def topology(self) -> str | None:
        """The name of the selected topology, or None if all topologies are shown."""
        text = self._topology_argument
        return None if text is None else topology_name(self.client, text)

    @cached_property
    def health(self) -> HealthIndex:
        return HealthIndex(self.client.health_if_known())

    def read(self, path: str, view: str, **query: str) -> tuple[Any, ...]:
        """Return a list of the API. `view` names its class as 'MODULE.CLASS' in `vswitchctl.model`.

        The class is imported only now, because each module of views slows the start of the command.
        """
        key = path, *query.items()
        if key not in self._lists:
            module, _, class_name = view.rpartition(".")
            view_class = getattr(import_module(f"vswitchctl.model.{module}"), class_name)
            topology = None if path in WITHOUT_TOPOLOGY_FILTER else self.topology
            self._lists[key] = self.client.list(path, view_class, topology=topology, **query)
        return self._lists[key]
