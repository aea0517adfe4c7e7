"""The app for physical LANs, which compiles the flows of gateways and of VLAN probes."""

from collections.abc import Iterator
from dataclasses import dataclass

from openflow_apps.lan.arp_requests import request_flows
from openflow_apps.lan.gateway import lan_flows
from openflow_apps.lan.vlan_probe import probe_flows
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.tables import LAN_FROM, LAN_TO, Table
from vswitchctl.runtime.grouping import without_duplicates


@dataclass(frozen=True)
class Lan(BuiltFromParts):
    """The LAN app. It has no flows on a bridge that is not connected to a physical LAN."""

    name: str = "lan"
    tables: tuple[Table, ...] = (LAN_FROM, LAN_TO)
    reads: tuple[str, ...] = ("ports", "lan_gateways", "lan_watches")

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield the LAN flows in groups that can be recompiled separately.

        All gateways share two groups. Each uplink that replies to VLAN probes has its own group.
        """
        ports = [port for port in switch.ports for membership in port.memberships if membership.gateway]
        if ports:
            uplinks = without_duplicates(ports)
            yield Part("gateways", (uplinks, switch.lan_gateways, switch.lan_watches), lan_flows)
            yield Part("requests", (uplinks, switch.lan_gateways), request_flows)
        for port in switch.ports:
            if port.responder is not None:
                yield Part(port.ofport, (cookie(port.owner), port.ofport, port.responder), probe_flows)


APP = Lan()
