"""Edit the links, the uplinks and the bridges that are not managed like the others."""

from tests.support.differential.addresses import CONTROLLER_SOCKET
from tests.support.differential.draft import Draft, toggle


def add_link(draft: Draft) -> None:
    """Add a link, which may close a ring or run parallel to another."""
    links = draft.document["links"]
    ends = sorted(draft.random.sample(draft.list_bridges(), 2))
    link = {"ends": ends}
    if any(other["ends"] == ends for other in links):
        link["number"] = draft.random.choice((2, 3))
    links.append(link)


def remove_link(draft: Draft) -> None:
    if links := draft.document["links"]:
        del links[draft.random.randrange(len(links))]


def change_link(draft: Draft) -> None:
    if links := draft.document["links"]:
        settings = (
            ("cost", 2),
            ("cost", 5),
            ("kind", "veth"),
            ("emulate", {"rate": "10gbit", "queue": 5000}),
        )
        toggle(draft.random.choice(links), *draft.random.choice(settings))


def move_uplink(draft: Draft) -> None:
    """Move an uplink, or the exit of a router behind the host, to another bridge."""
    uplinks = [node for node in draft.document["nodes"].values() if node["kind"] == "uplink"]
    exits = [router for router in draft.document["routers"].values() if "through_host" in router]
    draft.random.choice(uplinks + exits)["bridge"] = draft.choose_bridge()


def toggle_trunk_uplink(draft: Draft) -> None:
    trunk = {draft.choose_routed_network(): 100}
    uplink = {"kind": "uplink", "bridge": draft.choose_bridge(), "interface": "to-trunk", "trunk": trunk}
    uplink["lan"] = "separate"
    toggle(draft.document["nodes"], "up-trunk", uplink)


def add_linux_bridge(draft: Draft) -> None:
    if "linux" not in draft.document["nodes"]:
        network = draft.choose_routed_network()
        bridge = {"kind": "linux-bridge", "network": network, "bridge": draft.choose_bridge()}
        draft.document["nodes"]["linux"] = bridge
        draft.add_endpoint("plain", network, 16, "linux")


def add_controller_bridge(draft: Draft) -> None:
    if "sdn" not in draft.document["nodes"]:
        network = draft.choose_routed_network()
        draft.document["nodes"]["sdn"] = {
            "kind": "bridge",
            "controller": f"unix:{CONTROLLER_SOCKET}",
            "dpid": 1,
            "network": network,
            "bridge": draft.choose_bridge(),
        }
        draft.add_endpoint("pupil", network, 17, "sdn")
        if draft.random.random() < 0.5:
            draft.document["nodes"]["sdn"]["protocols"] = ["OpenFlow13"]


WEIGHTS = {
    add_link: 3,
    remove_link: 4,
    change_link: 2,
    move_uplink: 2,
    toggle_trunk_uplink: 1,
    add_linux_bridge: 1,
    add_controller_bridge: 1,
}
