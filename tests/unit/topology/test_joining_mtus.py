"""The MTU of a network does not depend on where VMs join, unless the file asks for that."""

from collections.abc import Iterator

import pytest

from vswitchctl.topology import Document
from vswitchctl.topology.checks.changed_layout import ChangedLayoutCheck
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.load import load_text
from vswitchctl.topology.validate import check_layout


def site(
    web: str = "", host: str = "", endpoints: str = "", network: str = "web", routers: str = ""
) -> Document:
    """Load two hosts with tunnels. Each digit of `endpoints` puts a namespace on that host."""
    interfaces = f"interfaces: {{eth0: {{network: {network}}}}}"
    nodes = "".join(
        f"  ns{number}: {{kind: namespace, bridge: br-hv{digit}, {interfaces}}}\n"
        for number, digit in enumerate(endpoints)
    )
    routers = routers or "a: {networks: [web]}, b: {networks: [db]}"
    return load_text(f"""
name: site
hosts: {{hv1: {{address: 192.0.2.1, {host}}}, hv2: {{address: 192.0.2.2, {host}}}}}
networks:
  web: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, {web}}}
  db: {{subnets: 10.2.0.0/24, gateway: 10.2.0.1, local_mtu: true}}
routers: {{{routers}}}
nodes:
  fabric: {{kind: overlay, hosts: all, encryption: none}}
{nodes}""")


def warned(document: Document) -> list[str]:
    document.require()
    return [warning.path for warning in document.warnings if warning.path.endswith(".mtu")]


@pytest.mark.parametrize("endpoints", ["", "11"])
@pytest.mark.parametrize("web", ["", "mtu: 9000"])
def test_a_network_has_its_final_mtu_from_the_start(web: str, endpoints: str) -> None:
    document = site(web, endpoints=endpoints)
    assert network_mtus(document.require())["web"] == 1450
    assert warned(document) == []


@pytest.mark.parametrize("endpoints", ["", "11"])
def test_a_local_mtu_stays_with_a_warning_until_the_network_spans_hosts(endpoints: str) -> None:
    document = site("local_mtu: true", endpoints=endpoints)
    assert network_mtus(document.require())["web"] == 1500
    assert warned(document) == ["networks.web.mtu"]
    (warning,) = (warning for warning in document.warnings if warning.path == "networks.web.mtu")
    assert "from 1500 to 1450" in warning.message and "set 'mtu: 1450'" in warning.remedy


@pytest.mark.parametrize(
    "keys", [{"web": "local_mtu: true, mtu: 1450"}, {"host": "mtu: 1550"}, {"endpoints": "12"}]
)
def test_an_mtu_that_cannot_drop_gets_no_warning(keys: dict[str, str]) -> None:
    assert warned(site(**{"web": "local_mtu: true", **keys})) == []


def test_the_other_networks_of_the_router_are_warned_about_if_they_have_interfaces() -> None:
    router = "core: {networks: [web, db]}"
    assert warned(site("mtu: 1450", routers=router)) == []
    assert warned(site("mtu: 1450", endpoints="1", network="db", routers=router)) == ["networks.db.mtu"]


def test_a_new_endpoint_in_a_network_that_spans_hosts_needs_no_complete_check() -> None:
    sizes = []

    def count_endpoints(subject: Subject) -> Iterator[Issue]:
        sizes.append(len(subject.interfaces))
        return check_layout(subject)

    check = ChangedLayoutCheck(count_endpoints)
    list(check(Subject(site(endpoints="12121212").require())))
    list(check(Subject(site(endpoints="121212121").require())))
    assert sizes == [8, 2]
