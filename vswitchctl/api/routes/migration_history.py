"""API routes that report past VM migrations, including their timing and the copied conntrack entries."""

from typing import Annotated

from fastapi import Query

from vswitchctl.api.dependencies import HostDep, TenantDep
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.errors import NotFound
from vswitchctl.model.views.migrations import MigrationView, Outcome

router = noun_router("migrations", "/migrations")


@router.get("")
@access(tenants=True)
def migrations(
    host: HostDep,
    domain: Annotated[str | None, Query(description="Return only the migrations of this VM.")] = None,
    outcome: Annotated[Outcome | None, Query()] = None,
) -> tuple[MigrationView, ...]:
    """List the most recent migrations to each host, oldest first.

    The list includes migrations that were started with other tools, such as virsh.
    """
    views = host.store.migrations()
    return tuple(view for view in views if domain in (None, view.domain) and outcome in (None, view.outcome))


@router.get("/{migration}", operation_id="get_migration")
@access(tenants=True)
def migration(migration: str, host: HostDep, tenant: TenantDep) -> MigrationView:
    """Return the migration that has this ID."""
    views = host.store.migrations()
    if tenant:
        views = tenant.views(views)
    for view in views:
        if view.id == migration:
            return view
    raise NotFound(
        f"migration '{migration}' does not exist", "to list the migrations, run: vswitchctl migrations"
    )
