"""Let only an administrator give a bridge to a controller, which can affect all tenants of its host."""

from __future__ import annotations

from vswitchctl.errors import Forbidden
from vswitchctl.intent.prepared import Basis, Prepare, Prepared
from vswitchctl.model.views.tokens import CALLER, Role
from vswitchctl.topology.queries.controllers import controlled_bridges


def guarding_controllers(prepare: Prepare) -> Prepare:
    """Return a `prepare` that raises Forbidden if the present caller adds, changes or moves a controller."""
    caller = CALLER.get()
    if caller is None or caller.role is Role.ADMIN:
        return prepare

    def guarded(basis: Basis) -> Prepared:
        prepared = prepare(basis)
        before = controlled_bridges(basis.stored.topology)
        for name, bridge in controlled_bridges(prepared.after.topology).items():
            former = before.get(name)
            if former is None or (former.controller, former.host) != (bridge.controller, bridge.host):
                raise Forbidden(
                    f"setting the controller of bridge '{name}' needs the role admin, because a controller "
                    "can affect the connections of all tenants on its host",
                    "ask an administrator to apply this change",
                )
        return prepared

    return guarded
