"""Make bridges try at once to reach a controller that has just begun to listen.

Open vSwitch 3.1.0 ignores `max_backoff` until it is reconfigured during a connection, and pauses for up to 8
seconds (ofservice_create in ofproto/connmgr.c; 3.1.3 is correct). Removing the controller for a moment would
delete the flows. However, a bridge also starts over if its column `protocols` changes
(ofservice_reconfigure), and an empty column means the same as one with all versions. The daemon's own session
then reconnects too.
"""

from collections.abc import Collection
from typing import Any, Final, get_args

from vswitchctl.drivers.ovsdb.select import as_list, select
from vswitchctl.drivers.ovsidl.call import CallFailed, CallRefused, call
from vswitchctl.errors import Unreachable
from vswitchctl.model.document.controllers import OpenFlowVersion
from vswitchctl.runtime.time_scale import scaled

_DATABASE: Final = "Open_vSwitch"
_ALL_VERSIONS: Final = sorted(get_args(OpenFlowVersion))
_TIMEOUT: Final = scaled(2.0)


def restart_attempts(remote: str, bridges: Collection[str]) -> None:
    """End the pause of bridges that wait for their controller. Raises Unreachable."""
    rows = select(remote, _DATABASE, {"Bridge": ("name", "protocols")}, _TIMEOUT)
    updates = []
    for row in rows["Bridge"]:
        if row["name"] not in bridges:
            continue
        versions = sorted(as_list(row["protocols"]))
        # Any other list was set by hand. A topology's key `protocols` uses a relay instead of this column.
        if versions in ([], _ALL_VERSIONS):
            updates.append(_reword_versions(row["name"], versions))
    try:
        results = call(remote, "transact", [_DATABASE, *updates], _TIMEOUT)
    except (CallFailed, CallRefused) as error:
        raise Unreachable(f"cannot write to the database at {remote}: {error}") from error
    for result in results:
        if "error" in result:
            raise Unreachable(f"the database at {remote} refused a change: {result['error']}")


def _reword_versions(bridge: str, versions: list[str]) -> dict[str, Any]:
    return {
        "op": "update",
        "table": "Bridge",
        "where": [["name", "==", bridge], ["protocols", "==", ["set", versions]]],
        "row": {"protocols": ["set", [] if versions else _ALL_VERSIONS]},
    }
