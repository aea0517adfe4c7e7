"""The step of the site test that announces a subnet and a NAT address with BGP."""

from typing import Any

import yaml

from tests.support.documents import topology
from tests.support.installed.changed_file import changed_file
from tests.support.installed.site import ECHO_PORT, FORWARDED_PORT, VLANS, Site
from tests.support.installed.sockets import assert_echoes, connect
from tests.support.scenarios import bgp
from tests.support.waiting import until

TRANSIT_VLAN = 105
ANNOUNCED_ADDRESS = "203.0.113.17"


def _add_bgp(document: dict[str, Any]) -> None:
    """Add the guide's transit network and namespace, and a port forward on an announced address."""
    guide, router = yaml.safe_load(topology("announced")), document["routers"]["edge"]
    document["networks"]["transit"] = guide["networks"]["transit"]
    document["nodes"]["rack"]["trunk"]["transit"] = TRANSIT_VLAN
    document["nodes"]["bgp1"] = guide["nodes"]["bgp1"] | {"bridge": "br-hv2"}
    router["networks"].append("transit")
    router["routes"] = guide["routers"]["edge"]["routes"]
    router["forwards"].append(
        {"address": ANNOUNCED_ADDRESS, "port": FORWARDED_PORT, "to": f"web/web2:{ECHO_PORT}"}
    )


def announce_routes_with_bgp(site: Site) -> None:
    """Follow docs/how-to/route-between-networks.md. BIRD runs on hv2, and the VM runs on hv1."""
    office = site.rack.add_server("office", TRANSIT_VLAN, "10.255.0.1/24")
    for host in site.hypervisors:
        site.rack.set_vlans(host, (*VLANS.values(), TRANSIT_VLAN))
    with (
        changed_file(site, _add_bgp),
        bgp.running_bird(office, bgp.RACK_CONFIGURATION),
        bgp.running_bird(site.outside, bgp.RACK_CONFIGURATION),
    ):
        site.hv2.path("/etc/bird/bird.conf").write_text(bgp.SITE_CONFIGURATION)
        site.hv2.run(bgp.SERVICE_COMMANDS)
        until(lambda: all(map(bgp.learned_routes, (office, site.outside))), "both routers learn a route")
        assert site.hv2.run(bgp.SHOW_SESSIONS).count("Established") == 2
        with connect(office, site.leases[site.web2], ECHO_PORT) as connection:
            assert_echoes(connection, "the announced subnet is reachable")
        with connect(site.outside, ANNOUNCED_ADDRESS, FORWARDED_PORT) as connection:
            assert_echoes(connection, "the announced NAT address is reachable")
        site.hv2.run(
            "systemctl disable --now bird; rm -r /etc/systemd/system/bird.service.d; systemctl daemon-reload"
        )
    for host in site.hypervisors:
        site.rack.set_vlans(host, VLANS.values())
