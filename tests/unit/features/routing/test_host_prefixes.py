"""Namespaces with an address of /32 or /128: the gateway alone is on the link."""

from typing import Any

import pytest

from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.model.state.resources import Facts, RouteSpec
from vswitchctl.topology import Document, TopologyBuilder


def document(*addresses: str, gateway: Any = ("10.1.0.1", "fd00:1::1"), **node: Any) -> Document:
    builder = TopologyBuilder("lone").tenant("red").bridge("br")
    builder.network("lan", tenant="red", subnets=["10.1.0.0/24", "fd00:1::/64"], gateway=gateway)
    if gateway:
        builder.router("r", tenant="red", networks=["lan"])
    builder.namespace("a", tenant="red", **node)
    builder.interface("a", "eth0", network="lan", ip=list(addresses)).link("a:eth0", "br")
    return builder.document()


def routes(found: Document) -> set[tuple[str, str, str]]:
    specs = compile_wiring(found.require(), Facts()).netlink.namespaces["a"].routes
    return {(spec.to, spec.via, spec.device) for spec in specs}


def test_its_gateway_is_on_the_link_and_the_rest_behind_it() -> None:
    found = document("10.1.0.11/32", "fd00:1::11/128")
    assert not found.findings
    assert routes(found) == {
        ("10.1.0.1/32", "", "eth0"),
        ("0.0.0.0/0", "10.1.0.1", ""),
        ("fd00:1::1/128", "", "eth0"),
        ("::/0", "fd00:1::1", ""),
    }


@pytest.mark.parametrize("addresses", [("10.1.0.11/24",), ("10.1.0.11/24", "10.1.0.100/32")])
def test_an_address_with_neighbours_needs_no_such_route(addresses: tuple[str, ...]) -> None:
    assert routes(document(*addresses)) == {("0.0.0.0/0", "10.1.0.1", "")}


def test_its_own_routes_may_lead_by_the_gateway() -> None:
    builder = TopologyBuilder("lone").tenant("red").bridge("br").namespace("a", tenant="red")
    builder.network("lan", tenant="red", subnets=["10.1.0.0/24"], gateway="10.1.0.1")
    builder.router("r", tenant="red", networks=["lan"])
    builder.interface("a", "eth0", network="lan", ip="10.1.0.11/32").link("a:eth0", "br")
    found = builder.route("a", "10.9.0.0/16", via="10.1.0.1").document()
    assert not found.findings
    assert ("10.9.0.0/16", "10.1.0.1", "") in routes(found)


def test_without_a_gateway_it_is_told_that_it_reaches_nothing() -> None:
    (finding,) = document("10.1.0.11/32", gateway=()).warnings
    assert "cannot reach its neighbors. Address 10.1.0.11/32 has a /32 or /128 prefix" in finding.message
    assert finding.remedy == "write 10.1.0.11/24"
    assert not document("10.1.0.11/24", gateway=()).findings


def test_the_kernel_s_route_is_the_declared_one() -> None:
    """It tells no device's name, and a name is all that the file has."""
    assert RouteSpec("10.1.0.1/32", "", "eth0") == RouteSpec("10.1.0.1/32", "")
