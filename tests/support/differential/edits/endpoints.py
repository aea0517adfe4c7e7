"""Add, remove, move and renumber endpoints, and edit their routes and their interfaces."""

from tests.support.differential.addresses import CLIENTS, EXTERNAL_NAMESPACE, ROUTED_PREFIXES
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
    network = draft.random.choice((interface["network"], draft.choose_routed_network()))
    if network != interface["network"] and "subnets" in interface:
        del interface["subnets"][1:]  # The internet would send the IPv6 subnet to the former router.
    interface["network"] = network
    interface["ip"] = draft.make_addresses(interface["network"], draft.random.choice(_HOSTS))


def toggle_second_address(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    primary_count = len(draft.document["networks"][interface["network"]]["subnets"])
    if len(interface["ip"]) > primary_count:
        del interface["ip"][primary_count:]
    else:
        interface["ip"].append(draft.make_addresses(interface["network"], draft.random.randint(41, 45))[0])


def toggle_subnets(draft: Draft) -> None:
    """Put subnets behind an endpoint, or take them away. Endpoints of two tenants may get the same ones."""
    _, interface = draft.choose_interface()
    number = draft.random.randrange(3)
    subnets = [f"172.20.{number}.0/24"]
    own = draft.document["networks"][interface["network"]]["subnets"][-1]
    if own.startswith("fd00:"):
        subnets.append(f"fd20:{number + 1}::/64")
    elif ":" in own:  # The internet routes the same /48, and the next digit is the number of the router.
        *site, router = own.split(":")[:4]
        subnets.append(f"{':'.join(site)}:{router[0]}00{number}::/64")
    toggle(interface, "subnets", subnets)


def divide_network(draft: Draft) -> None:
    """Replace a routed /64 with a /56, of which each endpoint has a /64 for itself."""
    routed = [name for router in draft.document["routers"].values() for name in router["networks"]]
    networks = draft.document["networks"]
    whole = [name for name in routed if networks[name]["subnets"][-1].endswith("/64")]
    if not whole:
        return
    name = draft.random.choice(whole)
    network = networks[name]
    # The last group of the /64 is the number of its router.
    start, _, number = network["subnets"][-1].removesuffix("::0/64").rpartition(":")
    first = f"{start}:{number}00" if start != "fd00" else f"fd00:{number}:0:100"
    network["subnets"][-1] = f"{first}::0/56"
    network["gateway"][-1] = f"{first}::1"
    network["dhcp"] = {"resolvers": [CLIENTS[0]]}  # `remove_names` would delete one without resolvers.
    for interface in list_interfaces(draft.document).values():
        if interface["network"] == name:
            host = interface["ip"][0].rpartition(".")[2].partition("/")[0]
            interface["ip"][1] = draft.make_addresses(name, int(host))[1]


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
    divide_network: 4,
    toggle_endpoint_route: 3,
    toggle_default_route: 3,
    toggle_trunk: 1,
    toggle_interface_setting: 1,
    toggle_network_mtu: 1,
}
