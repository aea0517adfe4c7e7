"""Prefer OpenFlow 1.3 while `ofctl_rest` runs, because its JSON differs by version and handouts use that one.

A bridge that allows all versions would otherwise agree on 1.5. A bridge without 1.3 keeps its own version.
"""

from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from typing import Any

from os_ken.controller.controller import Datapath, datapath_connection_factory
from os_ken.ofproto.ofproto_protocol import ProtocolDesc
from os_ken.ofproto.ofproto_v1_3 import OFP_VERSION

from vswitchctl.app_runner.connection import BridgeConnection

type ServeBridge = Callable[[BridgeConnection, Any], None]


def choose_service(apps: Iterable[Any]) -> ServeBridge:
    """Return the function that serves the connection of a bridge for these apps."""
    has_rest = any(type(app).__name__ == "RestStatsApi" for app in apps)  # Ryu's own class has this name too.
    versions = ProtocolDesc().supported_ofp_version
    if has_rest and OFP_VERSION in versions and max(versions) != OFP_VERSION:
        return _serve_preferring
    return datapath_connection_factory  # type: ignore[no-any-return]


class _Bridge(Datapath):  # type: ignore[misc]
    uses_preferred = False

    @property
    def supported_ofp_version(self) -> set[int]:
        return {OFP_VERSION} if self.uses_preferred else super().supported_ofp_version


def _serve_preferring(connection: BridgeConnection, address: Any) -> None:
    """Read the bridge's hello first, because os-ken's own names only the version that is set by then."""
    with closing(_Bridge(connection, address)) as bridge:
        with suppress(OSError):  # os-ken meets the error again, and ends the connection.
            if OFP_VERSION in connection.peek_versions():
                bridge.uses_preferred = True
                bridge.set_version(OFP_VERSION)
        bridge.serve()
