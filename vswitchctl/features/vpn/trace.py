"""Say if a VPN client at either end of a traced conversation is not connected."""

from collections.abc import Iterator

from vswitchctl.diagnostics.tracing.feature_hooks import TraceHooks
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.legs import Transcript
from vswitchctl.drivers.netlink.wireguard.hub import is_recent, read_handshakes
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.document.nodes import VpnClient
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.views.tokens import CALLER
from vswitchctl.topology.queries.vpn import hub_name


def describe_absent_clients(hosts: Hosts, transcript: Transcript) -> Iterator[str]:
    caller = CALLER.get()
    for end in filter(None, (transcript.source, transcript.receiver)):
        topology = end.topology
        name = split_end(end.end).node
        node = topology.nodes.get(name)
        if not isinstance(node, VpnClient) or (
            caller and caller.tenant and caller.tenant.name != node.tenant
        ):
            continue
        host = hosts.host_of(end.bridge)
        try:
            if host:
                is_connected = any(
                    one.connected for one in hosts.vpn_clients(host, topology.name) if one.name == name
                )
            else:
                is_connected = is_recent(
                    read_handshakes(hub_name(topology.name, node.tenant)).get(node.key or "")
                )
        except VswitchctlError:
            yield f"it is unknown whether VPN client {name} is connected"
            continue
        if not is_connected:
            yield f"VPN client {name} has had no recent handshake, so it is not connected"


HOOKS = TraceHooks(remarks=describe_absent_clients)
