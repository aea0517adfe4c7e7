"""Prefer OpenFlow 1.3 while `ofctl_rest` runs, because its JSON differs by version and handouts use that one.

A bridge that allows all versions would otherwise agree on 1.5. A bridge without 1.3 keeps its own version.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from os_ken.controller import controller
from os_ken.ofproto.ofproto_v1_3 import OFP_VERSION


class _Bridge(controller.Datapath):  # type: ignore[misc]
    _uses_preferred = False

    @property
    def supported_ofp_version(self) -> set[int]:
        return {OFP_VERSION} if self._uses_preferred else super().supported_ofp_version

    def serve(self) -> None:
        """Read the bridge's hello first, because os-ken's own names only the version that is set by then."""
        with suppress(OSError):  # os-ken meets the error again, and ends the connection.
            if OFP_VERSION in self.socket.peek_versions() & self.supported_ofp_version:
                self._uses_preferred = True
                self.set_version(OFP_VERSION)
        super().serve()


def prefer_for_rest(apps: Iterable[Any]) -> None:
    """Ryu's own file has a class of the same name as ours."""
    if any(type(app).__name__ == "RestStatsApi" for app in apps):
        controller.Datapath = _Bridge
