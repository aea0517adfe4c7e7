"""List the keys of the topology file that the random topologies use, and say why they lack the others.

A key is written as `DEFINITION.KEY`, with the name of its definition in the JSON Schema.
"""

import json
from collections.abc import Iterator
from functools import cache

from tests.support.differential.draft import Document
from vswitchctl.topology.schema import json_schema_text

LEFT_OUT = {
    "It does not affect the network.": """
        *.description *.attributes Network.range Network.reserved *.standalone""",
    "It needs several hosts or a remote switch, which the soak test and tests/multihost have.": """
        Topology.hosts Host.* *.host Overlay.* Lan.* LinuxBridge.lan Link.port Network.vni Network.local_mtu
        Link.encryption
        *.movable
        Bridge.ovsdb Bridge.openflow Bridge.address Bridge.unprotected""",
    "It needs a VM. The test of the assertions' verdicts covers VMs that may join.": """
        Vm.* PortGroup.* Network.libvirt Network.portgroups Network.external_dhcp Peer.portgroup
        Interface.bypass Network.adopted Adopted.* Network.vm_subnets""",
    "The judges write the assertions themselves, because a broken one would refuse the change.": """
        Topology.expect Expect.* Assertion.* Selector.* Service.*""",
    "It limits rates, so the fate of a packet would depend on the time.": """
        Topology.qos Qos.* *BothWays.* Storm.* *.storm Interface.qos Uplink.rate""",
    "It needs netem and makes the fate of a packet random. tests/kernel compares it with `trace`.": """
        Emulation.delay Emulation.jitter Emulation.loss""",
    "It concerns only DHCP clients or lookups, and the namespaces have fixed addresses.": """
        ClientDhcp.* DhcpRoute.* Interface.dhcp Dhcp.boot_* Dhcp.options Dhcp.lease_time Dhcp.default_route
        Dhcp.address Dhcp.gateway Dhcp.domain Dhcp.search Dhcp.forward Dhcp.ntp Dhcp.routes""",
    "It concerns addresses that no file lists, which tests/system/test_lan_ipv6.py tries.": """
        Network.exempt_ipv6""",
    "It samples packets without any flow.": "Topology.sflow Sflow.*",
    "The product writes it, for automatic addresses or for a router with `through_host`.": """
        Interface.chosen Uplink.through_host RouterRoute.through_host""",
    "It numbers the ports of a controller's bridge, and the test's controller names no port.": "Link.ofports",
    "The test's options choose the datapath.": "Bridge.datapath",
    "It changes how the host uses its devices, which the outside keeps the same for all topologies.": """
        Bond.* Uplink.bond Uplink.shared_with_host HostPort.* LinuxBridge.external LinuxBridge.device""",
    "It needs a program that serves the TUN device.": "Tun.*",
    "It needs a machine at the other end of WireGuard, which the twin test has.": """
        VpnClient.* Vpn.* Tenant.vpn""",
    "The targets would have to listen all the time, but they listen only during a probe.": "Forward.check",
    "The answers count every target as reached, but all packets of a client would go to one.": """
        Forward.affinity""",
    "It matters only for more MAC addresses, or longer pauses, than a trial has.": """
        Network.mac_ageing Uplink.learn_limit LinuxBridge.learn_limit""",
}
"""The reasons for leaving keys out, each with the patterns of its keys."""


@cache
def _load_definitions() -> dict[str, Document]:
    schema = json.loads(json_schema_text())
    return {"Topology": schema, **schema["$defs"]}


def list_schema_keys() -> Iterator[str]:
    for name, definition in _load_definitions().items():
        yield from (f"{name}.{key}" for key in definition.get("properties", ()))


def list_used_keys(document: Document) -> Iterator[str]:
    return _walk_definition("Topology", document)


def _walk_definition(name: str, value: object) -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{name}.{key}"
            yield from _walk(_load_definitions()[name]["properties"][key], inner)


def _walk(schema: Document, value: object) -> Iterator[str]:
    if "discriminator" in schema:
        schema = {"$ref": schema["discriminator"]["mapping"][value["kind"]]}
    if "$ref" in schema:
        yield from _walk_definition(schema["$ref"].rpartition("/")[2], value)
    for alternative in schema.get("anyOf", ()):
        yield from _walk(alternative, value)
    if isinstance(value, list) and "items" in schema:
        for item in value:
            yield from _walk(schema["items"], item)
    if isinstance(value, dict) and isinstance(schema.get("additionalProperties"), dict):
        for item in value.values():
            yield from _walk(schema["additionalProperties"], item)
