"""Build the view that a tenant gets of one of its objects.

A host writes its sentences for the operator, so the other fields decide whether a tenant may read one.
"""

from typing import Any, Final

from vswitchctl.api.tenant_fields import build_visible
from vswitchctl.model.document.nodes import HostPort, Vm
from vswitchctl.model.entity_id import Section, split_entity
from vswitchctl.model.views.common import Status, View
from vswitchctl.model.views.connections import ConnectionView, MacView
from vswitchctl.model.views.entities import RouterView
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.objects import AddressView, InterfaceView, NatView, NodeView, RouteView
from vswitchctl.model.views.trace import FaultView
from vswitchctl.topology.queries.tenants import OUTSIDE, TenantPart

HIDDEN_FAULT: Final = FaultView(
    reason="there is a fault in the network infrastructure that the tenants share",
    remedy="Ask an admin to run: vswitchctl status",
)

_OWN_PARTS: Final = frozenset(
    {"address-range", "dhcp", "forward-target", "mirror", "nat", "switch", "vm-interface", "vm-name"}
)
"""The checks of these kinds write only about the object that they report on."""

_SHARED_FAULTS: Final = {
    "next-hop": "host {host} gets no reply from next hop {name}, which may be down or have another address",
    "link": "link {name} is down or loses packets",
    "exit": "host {host} does not pass all traffic between the router and the outside",
}


def build_own_view[V: View](view: V, owned: TenantPart) -> V | None:
    """Return the tenant's view, or None if the object is partly another tenant's."""
    if _is_partly_foreign(view, owned):
        return None
    given = _derive_fields(view, owned)
    for section in view.own_names:
        given[section] = owned.of(section, getattr(view, section))
    fields = vars(view)
    if fields.get("status") and fields["reason"]:
        is_readable = _may_read_reason(fields["status"], fields.get("entity", ""), owned)
        given["reason"] = fields["reason"] if is_readable else "ask an admin for the host's reason"
    return build_visible(view, **given)


def _may_read_reason(status: Status, entity: str, owned: TenantPart) -> bool:
    """Rule out the errors and the settings of a host. The errors of a VM are about its own NICs."""
    is_endpoint = Section.NODES.has(entity) or Section.INTERFACES.has(entity)
    node = owned.document.nodes.get(split_entity(entity).node) if is_endpoint else None
    if status is Status.STALE or Section.ROUTERS.has(entity) or isinstance(node, HostPort):
        return False
    return status is not Status.FAILED or isinstance(node, Vm)


def _is_partly_foreign(view: View, owned: TenantPart) -> bool:
    match view:
        case InterfaceView() | NodeView() | RouterView():
            return view.entity not in owned.entities
        case AddressView() | RouteView(kind="connected"):
            return view.network not in owned.document.networks
        case NatView() if view.target:
            return not owned.has_target(view.target)
    return False


def _derive_fields(view: View, owned: TenantPart) -> dict[str, Any]:
    """Return the fields of which a tenant sees only a part."""
    document = owned.document
    given: dict[str, Any] = {}
    match view:
        case NodeView():
            interfaces = getattr(document.nodes[view.name], "interfaces", {}).values()
            given = {"addresses": [address for interface in interfaces for address in interface.ip]}
        case RouterView():
            router = document.routers[view.name]
            given = {
                "networks": router.networks,
                "gateways": [
                    address for name in router.networks for address in document.networks[name].gateway
                ],
                "outside": router.outside or "",
                "floating": router.floating,
                "forwards": router.forwards,
            }
        case RouteView() if view.network in document.networks:
            given = {"network": view.network}
        case NatView():
            outside = view.outside if view.outside in document.networks else ""
            given = {"outside": outside, "networks": owned.of("networks", view.networks)}
        case AddressView(kind="gateway") if view.holder not in document.routers:
            given = {"holder": ""}
        case ConnectionView():
            given["network"] = view.network if view.network in document.networks else OUTSIDE
            given["router"] = view.router if view.router in ("", *document.routers) else OUTSIDE
        case MacView() if not owned.may_name(view.entity):
            given = {"port": OUTSIDE, "device": "", "entity": "", "source": None}
        case HealthView() | FaultView():
            given = _describe_health(view)
    return given


def _describe_health(view: HealthView | FaultView) -> dict[str, Any]:
    if view.kind in _OWN_PARTS:
        blocks = [build_visible(block, port=block.port) for block in getattr(view, "blocks", ())]
        return view.model_dump(include={"reason", "remedy", "ports", "cause"}) | {"blocks": blocks}
    if Section.LINKS.has(view.entity):  # Most replies call a link a tunnel, and give it no name.
        view = view.model_copy(update={"kind": "link", "name": Section.LINKS.name_of(view.entity)})
    template = _SHARED_FAULTS.get(view.kind, "the {kind} {name} needs attention")
    if isinstance(view, HealthView) and view.health is Health.UNKNOWN:
        template = "host {host} cannot check the {kind} {name}"
    reason = template.format_map(vars(view))
    if view.kind == "gateway":  # Only its remedy can name further networks.
        reason = view.reason
    cause = f"{view.kind}:{view.topology}/{view.entity}:{view.name}"
    own = {"reason": reason, "remedy": HIDDEN_FAULT.remedy, "cause": cause}
    return {name: text for name, text in own.items() if getattr(view, name, "")}
