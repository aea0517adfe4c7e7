"""Read the lists that `show` needs from the daemon. Each list is requested only once."""

from functools import cached_property
from pkgutil import resolve_name
from typing import Any

from vswitchctl.cli.common.topology_argument import topology_name
from vswitchctl.cli.show.health import HOST_HEALTH_KINDS, HealthIndex
from vswitchctl.model.views.object_health import SiteHealth
lazy from vswitchctl.api_client.client import Client

LIST_VIEWS = {
    "/acls": "vswitchctl.model.views.acls:AclRuleView",
    "/acls:summary": "vswitchctl.model.views.objects:AclView",
    "/addresses": "vswitchctl.model.views.objects:AddressView",
    "/bridges": "vswitchctl.model.views.inventory:BridgeView",
    "/groups": "vswitchctl.model.views.entities:GroupView",
    "/health": "vswitchctl.model.views.health:HealthView",
    "/hosts": "vswitchctl.model.views.inventory:HostView",
    "/interfaces": "vswitchctl.model.views.objects:InterfaceView",
    "/links": "vswitchctl.model.views.inventory:LinkView",
    "/macs": "vswitchctl.model.views.connections:MacView",
    "/nat": "vswitchctl.model.views.objects:NatView",
    "/networks": "vswitchctl.model.views.entities:NetworkView",
    "/nodes": "vswitchctl.model.views.objects:NodeView",
    "/portgroups": "vswitchctl.model.views.objects:PortGroupView",
    "/ports": "vswitchctl.model.views.inventory:PortView",
    "/qos": "vswitchctl.model.views.entities:QosView",
    "/routers": "vswitchctl.model.views.entities:RouterView",
    "/routes": "vswitchctl.model.views.objects:RouteView",
    "/subnets": "vswitchctl.model.views.objects:SubnetView",
    "/tenants": "vswitchctl.model.views.inventory:TenantView",
    "/tokens": "vswitchctl.model.views.tokens:TokenView",
    "/topologies": "vswitchctl.model.views.inventory:TopologyView",
    "/vms": "vswitchctl.model.views.vms:VmView",
}
"""Maps each API route to the pydantic model of the items in its response.

The models are given as import paths, because importing all of them would slow the start of `show`. A test
checks that this table matches the API.
"""

WITHOUT_TOPOLOGY_FILTER = frozenset({"/topologies", "/hosts", "/tokens"})


class Site:
    """Fetches and caches the daemon's lists of networks, VMs and other objects, filtered by `--topology`."""

    def __init__(self, client: Client, topology: str | None, missing_hosts: dict[str, str]) -> None:
        """Create an empty cache for API responses.

        `client` adds each unreachable host to the dict `missing_hosts`.
        """
        self.client = client
        self.missing_hosts = missing_hosts
        self._topology_argument = topology
        self._lists: dict[tuple[object, ...], tuple[Any, ...]] = {}

    @cached_property
    def topology(self) -> str | None:
        """Return the name of the selected topology, or None if all topologies are shown."""
        text = self._topology_argument
        return None if text is None else topology_name(self.client, text)

    @cached_property
    def health(self) -> HealthIndex:
        return self._read_health()

    @cached_property
    def host_health(self) -> HealthIndex:
        """Return the health of the hosts, without probing their VMs, VLANs and next hops."""
        return self._read_health(kind=HOST_HEALTH_KINDS)

    def _read_health(self, **query: Any) -> HealthIndex:
        return HealthIndex(self.client.one("GET", "/health:objects", SiteHealth, **query))

    def read(self, path: str, **query: str) -> tuple[Any, ...]:
        """Fetch the objects at an API path such as '/networks' from the daemon, and cache them.

        `path` must be a key of `LIST_VIEWS`.
        """
        key = path, *query.items()
        if key not in self._lists:
            view_class = resolve_name(LIST_VIEWS[path])
            topology = None if path in WITHOUT_TOPOLOGY_FILTER else self.topology
            self._lists[key] = self.client.list(path, view_class, topology=topology, **query)
        return self._lists[key]
