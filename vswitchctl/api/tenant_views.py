"""Hide other tenants' objects in the API lists that a tenant receives.

Each function returns a redacted list item, or None to omit the item.
"""

from __future__ import annotations

from vswitchctl.model.views.entities import RouterView
from vswitchctl.model.views.objects import AddressView, InterfaceView, NatView, NodeView, RouteView
from vswitchctl.topology.queries.tenants import TenantPart


def own_node(view: NodeView, owned: TenantPart) -> NodeView:
    interfaces = getattr(owned.document.nodes[view.name], "interfaces", {}).values()
    own_addresses = tuple(address for interface in interfaces for address in interface.ip)
    return view.model_copy(update={"addresses": own_addresses})


def own_interface(view: InterfaceView, owned: TenantPart) -> InterfaceView | None:
    return view if view.name in owned.ends else None


def own_route(view: RouteView, owned: TenantPart) -> RouteView | None:
    if view.network in owned.document.networks:
        return view
    return view.model_copy(update={"network": ""}) if view.kind == "static" else None


def own_translation(view: NatView, owned: TenantPart) -> NatView | None:
    if view.target and not owned.has_target(view.target):
        return None
    outside = view.outside if view.outside in owned.document.networks else ""
    return view.model_copy(update={"outside": outside, "networks": owned.of("networks", view.networks)})


def own_address(view: AddressView, owned: TenantPart) -> AddressView | None:
    if view.network not in owned.document.networks:
        return None
    if view.kind == "gateway" and view.holder not in owned.document.routers:
        return view.model_copy(update={"holder": ""})
    return view


def own_nat_fields(view: RouterView, owned: TenantPart) -> dict[str, object]:
    """Return the NAT settings of a router that a tenant may see, such as its own floating IPs."""
    return {
        "outside": view.outside if view.outside in owned.document.networks else "",
        "floating": {address: text for address, text in view.floating.items() if owned.has_target(text)},
        "forwards": tuple(
            forward for forward in view.forwards if all(owned.has_target(text) for text in forward.to)
        ),
    }
