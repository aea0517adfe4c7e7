"""Let only an administrator give a bridge to a controller, which can affect all tenants of its host."""

from vswitchctl.errors import Forbidden
from vswitchctl.intent.topologies.prepared import Basis, Prepare, Prepared
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.tokens import CALLER, Role
from vswitchctl.topology.queries.controllers import controlled_bridges


def _controllers(stored: Stored) -> dict[str, tuple[str | None, str]]:
    """Return the controller and the host of each controlled bridge. The default is the topology's home."""
    controllers = {}
    for name, bridge in controlled_bridges(stored.topology).items():
        host = placement(stored.topology).get(name) or stored.home
        controllers[name] = bridge.controller, host
    return controllers


def guarding_controllers(prepare: Prepare) -> Prepare:
    """Return a `prepare` that raises Forbidden if the present caller adds, changes or moves a controller."""
    caller = CALLER.get()
    if caller is None or caller.role is Role.ADMIN:
        return prepare

    def guarded(basis: Basis) -> Prepared:
        prepared = prepare(basis)
        before = _controllers(basis.stored)
        for name, controller in _controllers(prepared.after).items():
            if before.get(name) != controller:
                raise Forbidden(
                    f"setting or moving the controller of bridge '{name}' needs the role admin, because a "
                    "controller can affect the connections of all tenants on its host",
                    "ask an administrator to apply this change",
                )
        return prepared

    return guarded
