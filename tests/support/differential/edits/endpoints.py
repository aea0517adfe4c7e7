"""Add, remove, move and renumber endpoints, and edit their routes and their interfaces."""

from tests.support.differential.addresses import EXTERNAL_NAMESPACE, ROUTED_PREFIXES
from tests.support.differential.draft import Draft, list_interfaces, toggle

_HOSTS = range(11, 16)
_MAX_ENDPOINTS = 10
"""The number of packets grows with the square of this number."""


def add_endpoint(draft: Draft) -> None:
    name = draft.random.choice(("extra", "spare", EXTERNAL_NAMESPACE))
    if name in draft.document["nodes"] or len(list_interfaces(draft.document)) >= _MAX_ENDPOINTS:
        return
    host = draft.random.choice(_HOSTS)
    node = draft.add_endpoint(name, draft.choose_routed_network(), host, draft.choose_bridge())
    if name == EXTERNAL_NAMESPACE:
        node["external"] = True


def remove_endpoint(draft: Draft) -> None:
    if len(list_interfaces(draft.document)) > 2:
        del draft.document["nodes"][draft.choose_interface()[0]]


def move_endpoint(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    interface["bridge"] = draft.choose_bridge()


def renumber_endpoint(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    interface["network"] = draft.random.choice((interface["network"], draft.choose_routed_network()))
    interface["ip"] = draft.make_addresses(interface["network"], draft.random.choice(_HOSTS))


def toggle_second_address(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    primary_count = len(draft.document["networks"][interface["network"]]["subnets"])
    if len(interface["ip"]) > primary_count:
        del interface["ip"][primary_count:]
    else:
        interface["ip"].append(draft.make_addresses(interface["network"], draft.random.randint(41, 45))[0])


def toggle_subnets(draft: Draft) -> None:
    """Put a subnet behind an endpoint, or take it away. Endpoints of two tenants may get the same one."""
    _, interface = draft.choose_interface()
    toggle(interface, "subnets", [f"172.20.{draft.random.randrange(3)}.0/24"])


def toggle_endpoint_route(draft: Draft) -> None:
    """Divert a prefix to an address that nobody has, or lead it to the gateway."""
    name, interface = draft.choose_interface()
    via = interface["ip"][0].rpartition(".")[0] + draft.random.choice((".99", ".99", ".1"))
    route = {"to": draft.random.choice(ROUTED_PREFIXES), "via": via}
    toggle(draft.document["nodes"][name], "routes", [route])


def toggle_default_route(draft: Draft) -> None:
    name, _ = draft.choose_interface()
    toggle(draft.document["nodes"][name], "default_route", False)


def toggle_trunk(draft: Draft) -> None:
    for number, network in enumerate(draft.document["networks"].values()):
        network.setdefault("vlan", 100 + number)
    toggle(draft.choose_interface()[1], "trunk", "all")


def toggle_interface_setting(draft: Draft) -> None:
    settings = {"mac": f"02:00:00:00:77:{draft.random.randrange(256):02x}", "mtu": 1400, "learn_limit": 8}
    toggle(draft.choose_interface()[1], *draft.random.choice(list(settings.items())))


def toggle_network_mtu(draft: Draft) -> None:
    toggle(draft.document["networks"][draft.choose_routed_network()], "mtu", 1400)


WEIGHTS = {
    add_endpoint: 4,
    remove_endpoint: 4,
    move_endpoint: 3,
    renumber_endpoint: 4,
    toggle_second_address: 2,
    toggle_subnets: 4,
    toggle_endpoint_route: 3,
    toggle_default_route: 3,
    toggle_trunk: 1,
    toggle_interface_setting: 1,
    toggle_network_mtu: 1,
}
