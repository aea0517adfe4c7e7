"""Edit the routers: their NAT, their routes, their networks and their ways out."""

from tests.support.differential.addresses import (
    BRANCH_SUBNET,
    HOST_ADDRESSES,
    HOST_IPV6_ADDRESS,
    NEXT_HOP_MAC,
    OFFICE_NEIGHBOUR,
    PORT_RANGES,
    ROUTED_PREFIXES,
    SECOND_SUBNET,
    THROUGH_HOST,
    WANS,
)
from tests.support.differential.draft import Document, Draft, find_outer, toggle

_BRANCH_ROUTE = {"to": BRANCH_SUBNET, "via": OFFICE_NEIGHBOUR}


def _choose_outer_address(draft: Draft, number: int, router: Document) -> str:
    """Return an outside address that only this router may use."""
    return f"{find_outer(router).ipv4}.{16 * number + draft.random.randrange(2)}"


def _toggle_route(router: Document, route: Document) -> None:
    if route in router["routes"]:
        router["routes"].remove(route)
    else:
        router["routes"].append(route)


def _choose_target(draft: Draft, router: Document) -> str:
    """Return the name of an endpoint, or a virtual IP that it may use from now on, which may be vacant."""
    name, interface = draft.choose_interface(router["networks"])
    if draft.random.random() < 0.85:
        return name
    _, other = draft.choose_interface([interface["network"]])
    address: str = other["ip"][0].partition("/")[0]
    virtual_ip = address.rpartition(".")[0] + ".100" if other is interface else address
    interface["allowed"] = [{"ip": virtual_ip}]
    return virtual_ip


def change_floating_ip(draft: Draft) -> None:
    number, router = draft.choose_router()
    address = _choose_outer_address(draft, number, router)
    if router["floating"].pop(address, None) is None or draft.random.random() < 0.5:
        router["floating"][address] = _choose_target(draft, router)


def add_forward(draft: Draft) -> None:
    """Add a port forward, which may replace the others."""
    random = draft.random
    number, router = draft.choose_router()
    inner_port = random.choice(("", ":21", ":23"))
    targets = {_choose_target(draft, router) for _ in range(random.choice((1, 1, 2)))}
    forward = {
        "port": random.choice(PORT_RANGES),
        "protocol": "udp" if draft.protocol == "udp" else "tcp",
        "to": [target + inner_port for target in sorted(targets)],
    }
    if random.random() < 0.25:
        forward["address"] = _choose_outer_address(draft, number, router)
    elif "through_host" in router and random.random() < 0.4:
        forward["host_address"] = random.choice(HOST_ADDRESSES)
    kept = random.choice(([], router["forwards"]))
    router["forwards"] = [*kept, forward]


def add_ipv6_forward(draft: Draft) -> None:
    """Forward a port of the host's IPv6 address, which is valid for a router behind the host."""
    random = draft.random
    routers = draft.document["routers"].values()
    fitting = [router for router in routers if "through_host" in router and draft.has_ipv6(router)]
    router = random.choice(fitting or list(routers))
    name, _ = draft.choose_interface(router["networks"])
    forward = {
        "port": random.choice(PORT_RANGES),
        "protocol": "udp" if draft.protocol == "udp" else "tcp",
        "to": [name + random.choice(("", ":21", ":23"))],
        "host_address": HOST_IPV6_ADDRESS,
    }
    router["forwards"] = [forward, *random.choice(([], router["forwards"]))]


def remove_forward(draft: Draft) -> None:
    del draft.choose_router()[1]["forwards"][:1]


def change_source_nat(draft: Draft) -> None:
    """Choose between one address, a pool and no source NAT, or choose another transit subnet."""
    number, router = draft.choose_router()
    if "through_host" in router:
        toggle(router, "transit", [f"198.19.0.{4 * number}/30"])
        return
    prefix = find_outer(router).ipv4
    pool = f"{prefix}.{100 + 4 * number}/30"
    router["nat"] = draft.random.choice((f"{prefix}.{10 + number}", pool, pool, None))
    if router["nat"] is None:
        del router["nat"]


def change_route(draft: Draft) -> None:
    """Divert a prefix to an inside endpoint, take such a route back, or narrow the default route."""
    _, router = draft.choose_router()
    routes = [route for route in router["routes"] if "via" in route]
    if routes and draft.random.random() < 0.5:
        route = draft.random.choice(routes)
        if not route["via"].startswith(("198.", "2001:")):
            router["routes"].remove(route)
        elif ":" not in route["via"]:
            route["to"] = draft.random.choice(("0.0.0.0/0", "192.0.2.128/25"))
        return
    _, gateway = draft.choose_interface(router["networks"])
    via = gateway["ip"][0].partition("/")[0]
    router["routes"].append({"to": draft.random.choice(ROUTED_PREFIXES), "via": via})


def pin_next_hop(draft: Draft) -> None:
    _, router = draft.choose_router()
    for route in router["routes"]:
        if route.get("via", "").startswith("198."):
            toggle(route, "mac", NEXT_HOP_MAC)
            toggle(route, "network", router["outside"])


def open_second_network(draft: Draft) -> None:
    if routers := [router for router in draft.document["routers"].values() if "through_host" in router]:
        _toggle_route(draft.random.choice(routers), {"to": SECOND_SUBNET})


def route_to_branch(draft: Draft) -> None:
    _toggle_route(draft.choose_router()[1], dict(_BRANCH_ROUTE))


def add_office(draft: Draft) -> None:
    """Let a router serve a physical LAN, or add or remove the uplink of that LAN."""
    nodes = draft.document["nodes"]
    if "office" not in draft.document["networks"]:
        _, router = draft.choose_router()
        draft.add_routed_network(router, "office", router["tenant"], ["192.168.8.0/24"])
        draft.add_endpoint("pc", "office", 11, draft.choose_bridge())
        if draft.random.random() < 0.6:  # Otherwise, the file does not mention the system on the LAN.
            router["routes"].append(dict(_BRANCH_ROUTE))
    if nodes.pop("up-office", None) is None:
        draft.add_uplink("office", draft.choose_bridge())


def connect_tenant(draft: Draft) -> None:
    """Add a network of a further tenant, and connect it to a router or disconnect it."""
    number, router = draft.choose_router()
    if "guests" not in draft.document["networks"]:
        draft.add_routed_network(router, "guests", "guest", [f"10.{number}.2.0/24"])
        draft.add_endpoint("guest", "guests", 11, draft.choose_bridge())
    elif "guests" in router["networks"]:
        router["networks"].remove("guests")
    else:
        router["networks"].append("guests")
    toggle(router, "connects", ["guest"])


def shrink_outside(draft: Draft) -> None:
    """Give another tenant a subnet that contains a client, or take it away."""
    toggle(draft.document["networks"], "lab", {"tenant": "site", "subnets": ["192.0.2.128/25"]})


def change_way_out(draft: Draft) -> None:
    """Move a router to another outside network or behind the host. Its IPv6 prefix could not follow."""
    number, router = draft.choose_router()
    outer = draft.random.choice((*WANS, THROUGH_HOST))
    if draft.has_ipv6(router) or outer is find_outer(router):
        return
    for key in ("outside", "nat", "through_host", "bridge", "transit"):
        router.pop(key, None)
    router.update(routes=[], floating={}, forwards=[])
    draft.lead_out(number, router, outer)


WEIGHTS = {
    change_floating_ip: 8,
    add_forward: 7,
    add_ipv6_forward: 8,
    remove_forward: 2,
    change_source_nat: 3,
    change_route: 6,
    pin_next_hop: 1,
    open_second_network: 4,
    route_to_branch: 3,
    add_office: 2,
    connect_tenant: 2,
    shrink_outside: 4,
    change_way_out: 3,
}
