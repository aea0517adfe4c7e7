"""Note in a trace that the flows give a control connection of FTP or TFTP no conntrack helper."""

from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.document.nat import HELPERS
from vswitchctl.model.helper_policy import describe_choice
from vswitchctl.pipeline.cookies import is_ours


def describe_missing_helper(hosts: Hosts, packet: Packet, walk: Walk) -> dict[str, str]:
    """Return the note as fields of a `TracedPath`. The flows tell, as each host has its own setting."""
    helpers = [
        helper for helper in HELPERS if packet.fields.get(f"{helper.protocol}_dst") == str(helper.port)
    ]
    if not helpers or _changes_server_port(walk):
        return {}
    bridge = _find_bridge_without_helper(walk)
    if not bridge:
        return {}
    name = helpers[0].name.upper()
    host = hosts.host_name(bridge)
    note = (
        f"host {host} does not use the {name} helper, so its NAT and ACLs do not let the data transfer "
        f"follow this connection. To turn the helper on there, {describe_choice('on')}"
    )
    spec = hosts.names.bridges.get(bridge)
    if spec is not None and spec.datapath_type == "system":
        note += ". 'vswitchctl doctor' names any kernel module that it lacks"
    return {"note": note, "missing_helper": name}


def _changes_server_port(walk: Walk) -> bool:
    """Check for a port forward to another port, which gets no helper whatever the setting is."""
    return any(translation.side == "dst" and translation.changes_port for translation in walk.translations)


def _find_bridge_without_helper(walk: Walk) -> str:
    committing = set[str]()
    helping = set[str]()
    for step in walk.steps:
        is_later_packet = "+est" in step.match or "+rel" in step.match
        if is_later_packet or not is_ours(step.cookie):
            continue
        for action in step.actions:
            if action.startswith("ct(commit"):
                committing.add(step.bridge)
                if "alg=" in action:
                    helping.add(step.bridge)
    return min(committing - helping, default="")
