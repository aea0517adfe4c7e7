"""Let a request name an endpoint by its TAP device, which only the host of the VM knows."""

from collections.abc import Callable

from vswitchctl.diagnostics.inventory.caller_parts import list_caller_parts
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.ping import PingPair
from vswitchctl.model.views.trace import LiveQuery, TraceRequest
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.resolved.lookup import match_addresses, named_nodes


def name_tap_device(loop: LoopHandle, read_intent: Callable[[], Intent], text: str) -> str:
    """Return the full name of the endpoint whose TAP device on this host is `text`, or else the text.

    The name of a node takes precedence, and a tenant finds only its own VMs.
    """
    domains = loop.domains.read().domains if loop.domains and text else ()
    for domain in domains:
        for nic in domain.interfaces:
            if domain.active and nic.device == text:
                return _name_nic(read_intent(), text, {domain.name, domain.uuid}, nic.mac)
    return text


def _name_nic(intent: Intent, text: str, domain_names: set[str], mac: str) -> str:
    visible = {stored.topology.name: stored for stored in list_caller_parts(intent)}
    if named_nodes(visible, text):
        return text
    for match in match_addresses(visible, mac):
        if getattr(match.resolved.node, "domain", None) in domain_names:
            return match.full_name
    return text


def with_named_ends[Ends: (TraceRequest, LiveQuery, PingPair)](
    name_tap: Callable[[str], str], ends: Ends
) -> Ends:
    """Replace a TAP device in the source and in the destination of a request."""
    update = {"source": ends.source and name_tap(ends.source), "to": ends.to and name_tap(ends.to)}
    return ends.model_copy(update=update)
