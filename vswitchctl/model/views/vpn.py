"""The API requests and replies for the VPN clients."""

from datetime import datetime

from pydantic import Field, ValidationError

from vswitchctl.errors import UserError
from vswitchctl.model.document.value_types import Name, OwnedSubnets
from vswitchctl.model.document.vpn import PublicKey
from vswitchctl.model.views.common import OnHost, RequestBody, View

KEY_PLACEHOLDER = "YOUR_PRIVATE_KEY"


class NewVpnClient(RequestBody):
    """A laptop or an office that gets access. A node that exists already gets only the key."""

    key: PublicKey = Field(description="The client's public key.")
    network: Name | None = Field(
        None, description="The client's network. Default: the VMs' network, or the only network."
    )
    subnets: OwnedSubnets = Field((), description="The subnets of the machines behind it.")
    acls: tuple[Name, ...] = Field((), description="Its ACLs. Default: it reaches its tenant's networks.")
    replace: bool = Field(False, description="Revoke the key that the node has now.")


def new_vpn_client(**values: object) -> NewVpnClient:
    """Return the request for a user's values, or raise UserError, which never quotes a key."""
    try:
        return NewVpnClient.model_validate(values)
    except ValidationError as error:
        first = error.errors()[0]
        raise UserError(f"{first['loc'][0]}: {first['msg'].removeprefix('Value error, ')}") from None


class VpnClientView(OnHost):
    """A node of the kind `wireguard`, as the host of its hub sees it."""

    topology: str
    name: str
    tenant: str
    network: str
    addresses: tuple[str, ...]
    subnets: tuple[str, ...]
    key: str = Field(description="The client's public key, or '' if it has none.")
    last_handshake: datetime | None = Field(description="Null if there was none since the hub started.")
    connected: bool = Field(description="True if the last handshake is at most three minutes old.")
    hub_key: str = Field(description="The hub's public key, or '' if its private key is missing.")
    hub_endpoint: str = Field(description="The address and the UDP port at which the client connects.")


class VpnConfigView(View):
    """The configuration of a VPN client."""

    topology: str
    name: str
    text: str = Field(description=f"A file for wg-quick(8), with {KEY_PLACEHOLDER} in place of that key.")
    app_text: str = Field(description="The same for WireGuard's apps, which run no commands.")
    notes: tuple[str, ...] = Field(description="What the user should check.")

    def with_private_key(self, key: str) -> VpnConfigView:
        texts = {name: getattr(self, name).replace(KEY_PLACEHOLDER, key) for name in ("text", "app_text")}
        return self.model_copy(update=texts)


class HubKeyView(View):
    """The new key of a tenant's VPN hub."""

    key: str = Field(description="The public key.")
    file: str = Field(description="The file with the private key, which no backup contains.")
