"""Namespaces whose gateway alone is on the link, as with an address of /32 or /128."""

from tests.support.commands import run
from tests.support.switch.netlink_host import Host

ROUTES = (
    ("10.1.0.1/32", "", "eth0"),
    ("0.0.0.0/0", "10.1.0.1"),
    ("2001:db8::1/128", "", "eth0"),
    ("::/0", "2001:db8::1"),
)


def lone(host: Host, *routes: tuple[str, ...]) -> str:
    """A namespace with such addresses, on a bridge that has the gateway's."""
    name = host.namespace(*routes)  # type: ignore[arg-type]
    host.bridge("lan0")
    host.link("web", name, "10.1.0.11/32", "2001:db8::11/128", master="lan0")
    host.reconcile()
    return name


def reaches_gateway(host: Host, name: str) -> None:
    gateway = host.namespace()
    host.link("gateway", gateway, "10.1.0.1/24", "2001:db8::1/64", master="lan0")
    host.reconcile()
    for address in ("10.1.0.1", "2001:db8::1"):
        run("ip", "netns", "exec", name, "ping", "-c1", "-W5", address)


def test_the_gateway_is_reached_and_all_else_by_it(host: Host) -> None:
    name = lone(host, *ROUTES)
    assert "10.1.0.1 dev eth0" in run("ip", "-n", name, "route", "show", "10.1.0.1")
    assert "via 10.1.0.1" in run("ip", "-n", name, "route", "get", "10.9.0.1")
    assert not host.plan().netlink_up, "what is there is what is declared"
    reaches_gateway(host, name)


def test_routes_that_somebody_made_by_hand_are_taken_over(host: Host) -> None:
    """Former versions made none, so people did."""
    name = lone(host)
    run("ip", "-n", name, "route", "add", "10.1.0.1", "dev", "eth0")
    run("ip", "-n", name, "route", "add", "default", "via", "10.1.0.1")
    host.route(name, *ROUTES)  # type: ignore[arg-type]
    host.reconcile()
    assert run("ip", "-n", name, "-4", "route").count("proto 118") == 2
    assert not host.plan().netlink_up


def test_they_come_back_with_a_new_interface_and_go_when_undeclared(host: Host) -> None:
    name = lone(host, *ROUTES)
    run("ip", "-n", name, "link", "delete", "eth0")
    host.reconcile()
    reaches_gateway(host, name)
    host.route(name)
    host.reconcile()
    assert "proto 118" not in run("ip", "-n", name, "-4", "route")
