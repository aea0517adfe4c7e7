"""Give the namespaces addresses that the file does not list, in the subnets that their interfaces own."""

import json
from pathlib import Path

from tests.support.commands import run
from tests.support.differential.draft import Document, list_interfaces
from tests.support.differential.layout import INTERNET, is_ipv6, list_owned_addresses

_METRIC = 777
"""This marks the addresses. Linux takes none as a source by itself, as it is deprecated or on `lo`."""


def configure_owned_addresses(document: Document) -> None:
    _route_from_lan(document)
    for name, interface in list_interfaces(document).items():
        if not Path("/run/netns", name).exists():
            continue
        wanted = list_owned_addresses(interface)
        present = []
        for device in json.loads(run("ip", "-n", name, "-json", "address")):
            for one in device["addr_info"]:
                if one.get("metric") == _METRIC and one["local"] not in wanted:
                    address = f"{one['local']}/{one['prefixlen']}"
                    run("ip", "-n", name, "address", "delete", address, "dev", device["ifname"])
                present.append(one["local"])
        for address in set(wanted).difference(present):
            # Linux answers neighbour solicitations only for the addresses of the receiving device.
            place = ("eth0", "nodad", "preferred_lft", "0") if is_ipv6(address) else ("lo",)
            run("ip", "-n", name, "address", "add", address, "metric", str(_METRIC), "dev", *place)


def _route_from_lan(document: Document) -> None:
    """Give the physical router of `lan` its routes, because the answers assume that the outside has them."""
    run("ip", "-n", INTERNET, "route", "flush", "metric", str(_METRIC))
    for interface in list_interfaces(document).values():
        for subnet in interface.get("subnets", ()) if interface["network"] == "lan" else ():
            next_hop = interface["ip"][0].partition("/")[0]
            run("ip", "-n", INTERNET, "route", "add", subnet, "via", next_hop, "metric", str(_METRIC))
