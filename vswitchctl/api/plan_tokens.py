"""Warn in a plan about the API tokens that are revoked when their tenant is deleted."""

from collections.abc import Collection

from vswitchctl.intent.tokens.commands import covering_scopes
from vswitchctl.model.concerns import concerning
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.tokens import tenant_name
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.pki.tokens import TokenService


def with_token_warnings(
    plan: PlanView, tokens: TokenService, stored: Stored | None, kept_tenants: Collection[str]
) -> PlanView:
    """Add a warning for each deleted tenant that has tokens.

    The warning does not name the tokens, because viewers may request plans but may not list tokens.
    """
    if stored is None:
        return plan
    deleted = stored.topology.tenants.keys() - set(kept_tenants)
    if not deleted:
        return plan
    scopes = {tenant_name(token.tenant) for token in tokens.tokens() if token.tenant}
    warnings = [
        WarningView(
            code="tokens-revoked",
            message=f"deleting tenant '{tenant}' revokes its API tokens, unless they also cover another "
            "topology. A rollback does not bring them back, so you would have to create new ones",
            concern=concerning("tenant", tenant),
        )
        for tenant in sorted(deleted)
        if scopes & covering_scopes(stored.topology.name, tenant)
    ]
    return plan.with_warnings(*warnings)
