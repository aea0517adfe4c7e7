"""API routes that create, list and revoke tokens.

The secret of a token is returned only once, when the token is created.
"""

from http import HTTPStatus

from fastapi import Response

from vswitchctl.api.dependencies import HostDep, TokensDep
from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.roles import access
from vswitchctl.errors import NotFound
from vswitchctl.model.views.tokens import CreatedToken, NewToken, Role, TokenView, tenant_name
from vswitchctl.topology.similar_names import suggest_name

router = noun_router("tokens", "/tokens")


@router.get("")
@access(Role.ADMIN)
def tokens(tokens: TokensDep) -> tuple[TokenView, ...]:
    """List the API tokens. The list does not contain their secrets."""
    return tokens.tokens()


@router.post("", status_code=HTTPStatus.CREATED)
@access(Role.ADMIN)
def create_token(wanted: NewToken, tokens: TokensDep, host: HostDep, response: Response) -> CreatedToken:
    """Create an API token. The secret of the token appears only in this reply."""
    if wanted.tenant is not None:
        requested = tenant_name(wanted.tenant)
        tenants = [(view.topology, view.name) for view in host.inventory.tenants()]
        if not any(name == requested.name and requested.within(topology) for topology, name in tenants):
            names = sorted(
                {name for _, name in tenants} | {f"{topology}/{name}" for topology, name in tenants}
            )
            raise NotFound(
                f"tenant '{wanted.tenant}' does not exist",
                suggest_name(wanted.tenant, names, "the tenants are:"),
            )
    response.headers["Cache-Control"] = "no-store"
    return tokens.create(wanted)


@router.delete("/{token}", status_code=HTTPStatus.NO_CONTENT)
@access(Role.ADMIN)
def revoke_token(token: str, tokens: TokensDep) -> None:
    """Revoke a token, given by its ID or name.

    The daemon refuses further requests with the token, and ends the open requests that use the token.
    """
    tokens.revoke(token)
