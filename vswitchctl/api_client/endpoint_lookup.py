"""Ask the daemon which interfaces a user means, so that no command needs a lookup of its own."""

from collections.abc import Sequence

from vswitchctl.errors import NotFound
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.model.views.objects import InterfaceView


def match_interfaces(client: Client, text: str, topology: str | None = None) -> Sequence[InterfaceView]:
    """Return the interfaces with a name, an address or a TAP device. Raise UserError if it is ambiguous."""
    try:
        with client.tolerating_missing_hosts():
            return client.list("/interfaces", InterfaceView, endpoint=text, topology=topology)
    except NotFound:
        return ()
