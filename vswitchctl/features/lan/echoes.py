"""Discard the signs of a duplicate MAC address or a loop that a change of the paths has caused.

The hosts do not change their paths at the same moment, so a frame can return to its sender meanwhile. A real
duplicate shows again with its next frame.
"""

import time
from collections.abc import Iterable, Sequence
from typing import Final

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.inventory.mac_table import Macs
from vswitchctl.features.port_security.duplicate_macs import duplicates
from vswitchctl.model.document.derived_macs import probe_mac
from vswitchctl.model.flow import CountedFlow
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled

MAX_LAG: Final = scaled(3.0)
"""Another host is assumed to change its paths at most this many seconds before or after this one."""


def discard_echoes(
    loop: LoopHandle, names: HostNames, macs: Macs, bridge: str, flows: Iterable[CountedFlow]
) -> list[CountedFlow]:
    """Delete the echoes among a bridge's learned flows, and return the other flows. Raises RetryableError."""
    now = time.monotonic()
    changes = loop.snapshot().rerouted.get(names.bridge(bridge).owner.topology, ())
    all_flows = list(flows)
    recent = [flow for flow in all_flows if _is_near(now - flow.seconds, changes)]
    keys = {view: key for key, view in macs.learned_by_key(bridge, recent) if view.kind == "learned"}
    echoes = {keys[duplicate.seen] for duplicate in duplicates(keys, names.intent)}
    echoes.update(key for view, key in keys.items() if view.mac == probe_mac(view.topology, names.host))
    if echoes:
        loop.openflow.apply(bridge, {}, echoes)
    return [flow for flow in all_flows if flow.key not in echoes]


def _is_near(moment: float, changes: Sequence[float]) -> bool:
    return any(abs(moment - change) < MAX_LAG for change in changes)
