"""The maps of the web UI in a browser, served by the REST API without a switch."""

import math
import re
from collections.abc import Callable
from datetime import UTC, datetime
from itertools import combinations
from typing import Any

import pytest
import yaml
from playwright.sync_api import Page, expect

from scripts.bench.helpers.site_topology import WEB_PORTS, file_text
from tests.support.api.memory_service import Stored
from tests.support.api.served_tls import ServedTls
from tests.support.browser import assert_accessible, rows, save_screenshot, show
from tests.support.fabrics import fabric, fat_tree, leaf_spine_links, ring, ring_links
from tests.support.paths import TOPOLOGIES
from tests.support.waiting import until
from tests.support.web_ui_map import drawn, find_overlaps, item, wait_until_drawn
from vswitchctl.diagnostics.health.objects import judge_objects
from vswitchctl.model.state import intent as intent_state
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.migrations import MigrationView, Outcome
from vswitchctl.model.views.object_health import SiteHealth
from vswitchctl.model.views.top import TopView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.loading.plain_data import load_data

pytestmark = pytest.mark.full

NAME = "three-hosts"
OpenUi = Callable[..., Page]

RED_SHAPES = """svg => {
  const context = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
  const isRed = color => {
    context.fillStyle = color === 'none' ? 'white' : color;
    context.fillRect(0, 0, 1, 1);
    const [red, green, blue] = context.getImageData(0, 0, 1, 1).data;
    return red > 1.6 * Math.max(green, blue);
  };
  return [...svg.querySelectorAll('[data-id] > rect')]
    .filter(shape => isRed(getComputedStyle(shape).fill) || isRed(getComputedStyle(shape).stroke))
    .map(shape => shape.parentNode.dataset.id);
}"""


def example(name: str) -> Any:
    return yaml.safe_load((TOPOLOGIES / f"{name}.yaml").read_text())


def serve(api: ServedTls, document: Any) -> None:
    topology = load_data(document | {"name": NAME}, {}).require()
    api.service.all[NAME] = Stored(TopologyDocument(topology=topology), 1)


def refresh(page: Page) -> None:
    page.evaluate("window.dispatchEvent(new Event('online'))")


def show_map(page: Page, kind: str) -> None:
    show(page, f"map/{kind}")
    expect(page.locator(f"#map[aria-label='{kind} map' i] .map-card").first).to_be_visible()


def center(page: Page, item_id: str) -> tuple[float, float]:
    box = item(page, item_id).locator("rect").bounding_box()
    assert box is not None
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def filled_share(page: Page) -> list[float]:
    """Return the shares of the window's width and height that the drawing covers, in ascending order."""
    window, drawing = page.locator("#map").bounding_box(), page.locator("#map > g").bounding_box()
    assert window is not None and drawing is not None
    return sorted((drawing["width"] / window["width"], drawing["height"] / window["height"]))


def fault(kind: str, entity: str, reason: str, **fields: Any) -> HealthView:
    defaults = {"host": "hv1", "name": "part", "health": Health.DOWN, "remedy": "Repair it.", "cause": reason}
    return HealthView(topology=NAME, kind=kind, entity=entity, reason=reason, **defaults | fields)


def report_from_other_hosts(page: Page, api: ServedTls, faults: list[HealthView]) -> None:
    intent = {NAME: intent_state.Stored(api.service.all[NAME].document.topology, 1, {})}
    health = SiteHealth(objects=judge_objects(faults, intent, "hv1"), reports=faults, problems=())
    page.route("**/health:objects?*", lambda route: route.fulfill(json=health.model_dump()))


def tangle() -> dict[str, Any]:
    """Return a topology with long names, a mesh of bridges, a mesh of tunnels and many networks."""
    hosts = {f"hypervisor-in-rack-{number}": {"address": f"192.0.2.{number}"} for number in range(1, 4)}
    hosts["hv1"] = {"address": "192.0.2.4"}
    places = [*hosts, *[next(iter(hosts))] * 4]
    networks = {
        f"net{number}": {"tenant": "shop", "subnets": f"10.{number}.0.0/24", "gateway": f"10.{number}.0.1"}
        for number in range(12)
    }
    pairs = [*combinations(range(4), 2), *combinations((0, 4, 5, 6, 7), 2)]
    return {
        "hosts": hosts,
        "tenants": {"shop": {}},
        "networks": networks,
        "routers": {"edge": {"tenant": "shop", "networks": list(networks)}},
        "nodes": {f"br{number}": {"kind": "bridge", "host": host} for number, host in enumerate(places)},
        "links": [
            {"ends": [f"br{a}", f"br{b}"], **({} if places[a] == places[b] else {"encryption": "none"})}
            for a, b in pairs
        ],
    }


@pytest.mark.parametrize("name", ["site", "two-tenants", "tangle"])
def test_no_line_crosses_a_label(api: ServedTls, open_ui: OpenUi, name: str) -> None:
    serve(api, tangle() if name == "tangle" else example(name))
    page = open_ui("map")
    for kind in ("logical", "physical"):
        show_map(page, kind)
        save_screenshot(page, f"{name}-{kind}")
        assert find_overlaps(page) == []
        assert 0.6 < filled_share(page)[1] <= 1
    page.locator(".map-wire").first.evaluate("""line => {
        const { e: x, f: y } = document.querySelector('.map-card').transform.baseVal[0].matrix;
        line.setAttribute('d', `M${x} ${y + 18}h100`);
    }""")
    assert any("crosses the label" in problem for problem in find_overlaps(page)), "the check sees nothing"


def drawn_rows(page: Page) -> list[list[str]]:
    """Return the names of the cards from the top row to the bottom row, and from left to right."""
    corners = page.locator(".map-card").evaluate_all("""cards => cards.map(card => {
        const { e: x, f: y } = card.transform.baseVal[0].matrix;
        return [y, x, card.dataset.id.split('/').at(-1)];
    })""")
    names: dict[float, list[str]] = {}
    for y, _, name in sorted(corners):
        names.setdefault(y, []).append(name)
    return list(names.values())


def show_topology(api: ServedTls, page: Page, document: Any) -> None:
    serve(api, document)
    refresh(page)
    names = {name for name, node in document["nodes"].items() if node["kind"] == "bridge"}
    until(lambda: drawn(page, "[data-kind=bridge]") == names, "the map has the new bridges")
    assert find_overlaps(page) == []


def test_a_fabric_is_in_rows_and_a_ring_is_round(api: ServedTls, open_ui: OpenUi) -> None:
    page = open_ui("map/physical")
    show_topology(api, page, fat_tree())
    places = [f"{pod}-{position}" for pod in (1, 2, 3, 4) for position in (1, 2)]
    assert drawn_rows(page) == [
        [f"core-{place}" for place in places[:4]],
        [f"agg-{place}" for place in places],
        [f"edge-{place}" for place in places],
    ]

    leaf_spine = fabric([*leaf_spine_links(3, 2), ("leaf1", "leaf3")], ["leaf1", "leaf2", "leaf3"])
    leaf_spine["nodes"]["wan"] = {"kind": "uplink", "interface": "eth9", "network": "lan"}
    leaf_spine["links"] += [{"ends": ["wan", "leaf1"]}, {"ends": ["leaf2", "spine1"], "number": 2}]
    show_topology(api, page, leaf_spine)
    assert drawn_rows(page) == [["wan"], ["spine1", "spine2"], ["leaf1", "leaf2", "leaf3"]]
    paths = page.locator(".map-wire").evaluate_all("lines => lines.map(line => line.getAttribute('d'))")
    assert len(set(paths)) == 9

    show_topology(api, page, ring(9))
    centers = {name: center(page, f"node/{NAME}/{name}") for name, _ in ring_links(9)}
    lengths = [math.dist(centers[a], centers[b]) for a, b in ring_links(9)]
    assert max(lengths) < 1.6 * min(lengths)
    assert math.dist(centers["s1"], centers["s5"]) > 1.8 * max(lengths)

    # A mesh and a fabric that share a host are drawn apart.
    mesh = [(f"m{a}", f"m{b}") for a, b in combinations(range(7), 2)]
    show_topology(api, page, fabric([*mesh, *leaf_spine_links(2, 2)], ["m1", "leaf1", "leaf2"]))
    assert ["leaf1", "leaf2"] in drawn_rows(page)


def test_links_show_their_values_and_their_load(api: ServedTls, open_ui: OpenUi) -> None:
    document = ring(5)
    document["links"][0]["emulate"] = {"rate": "10mbit", "delay": "5ms", "loss": "1%"}
    document["links"][5]["emulate"] = {"delay": "20ms"}
    serve(api, document)
    page = open_ui("map/physical")
    label = page.locator(f'[data-label="{NAME}/links/s1--s2"] text')
    expect(label).to_have_text(["10mbit · 5ms", "loss 1%"])
    expect(item(page, f"node/{NAME}/h-s1").locator("text").last).to_have_text("20ms")
    assert find_overlaps(page) == []

    def port(bridge: str, link: str, rx: float, tx: float) -> TopView:
        rates = {"rx_bytes_per_second": rx, "tx_bytes_per_second": tx}
        return TopView(name=f"{bridge}:port", topology=NAME, entity=f"links/{link}", seconds=1, **rates)

    # s1 offers 80 Mbit/s, of which the link carries 8. The link between s2 and s3 has only its probes.
    api.service.top_views = (
        port("s1", "s1--s2", 1000, 1e7),
        port("s2", "s1--s2", 1e6, 1000),
        port("s2", "s2--s3", 700, 700),
        port("s1", "h-s1:eth0--s1", 1e7, 1000),
    )
    expect(label).to_have_text(["8.0 Mbit/s", "10mbit · 5ms", "loss 1%"])
    assert drawn(page, "", "load") == {"s1--s2", "h-s1:eth0--s1"}
    show(page, f"node/{NAME}/s1")
    row = rows(page, "Links").filter(has_text="s1--s2").locator("td")
    values = "rate 10mbit, delay 5ms, loss 1%"
    expect(row).to_contain_text(["s1--s2", values, "8.0 Mbit/s", "8.0 kbit/s"])


def test_1000_vms_fill_the_window_and_only_a_fault_is_red(api: ServedTls, open_ui: OpenUi) -> None:
    serve(api, yaml.safe_load(file_text(50, 1000, (), WEB_PORTS)))
    page = open_ui("map")
    report_from_other_hosts(page, api, [fault("vm-interface", "nodes/vm7", "vm7 has no address")])
    refresh(page)
    for kind, theme in (("logical", "light"), ("physical", "dark")):
        page.emulate_media(color_scheme=theme)
        show_map(page, kind)
        expect(page.locator(".map-dot[data-kind=vm]")).to_have_count(1000)
        wait_until_drawn(page, ".down", {"vm7"}, set())
        assert find_overlaps(page) == []
        assert all(0.7 < share <= 1 for share in filled_share(page))
        assert page.locator("#map > g").evaluate("layer => 14 * layer.getCTM().a") >= 9, (
            "titles are too small"
        )
        assert page.locator("#map").evaluate(RED_SHAPES) == [f"node/{NAME}/vm7"]
    colors = page.locator(".map-legend button i").evaluate_all(
        "keys => keys.map(key => key.style.background)"
    )
    assert len(set(colors)) == len(colors) == 11
    page.locator(".map-legend").get_by_role("button", name="t2", exact=True).click()
    expect(page.locator("#map [data-kind=vm]")).to_have_count(100)


def test_the_logical_map_is_the_default_and_works_by_keyboard(api: ServedTls, open_ui: OpenUi) -> None:
    serve(api, example("site"))
    page = open_ui("map")
    wait_until_drawn(
        page,
        ":is(.map-card, .map-link)",
        {"outside", "edge", "web", "db", "lab"},
        {"edge--Outside", "edge--web", "edge--db"},
    )
    assert find_overlaps(page) == []
    page.get_by_role("application", name="Logical map").focus()
    for key in ("ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    expect(page.get_by_role("button", name="router edge, tenant shop")).to_be_focused()
    expect(page.locator(".map-inspector h2")).to_have_text("edge router")
    assert_accessible(page)
    fitted_share = filled_share(page)
    x, y = center(page, "outside")
    page.keyboard.press("Shift+ArrowLeft")
    assert center(page, "outside") == pytest.approx((x + 80, y), abs=1)
    page.keyboard.press("+")
    assert filled_share(page)[1] > 1.3 * fitted_share[1]
    page.keyboard.press("0")
    page.mouse.move(x, y)
    page.mouse.down()
    page.mouse.move(x - 50, y + 30)
    page.mouse.up()
    assert center(page, "outside") == pytest.approx((x - 50, y + 30), abs=2)


def test_hosts_collapse_and_expand_in_place(open_ui: OpenUi) -> None:
    page = open_ui("map/physical")
    expect(page.locator(".map-frame")).to_have_count(3)
    ends = "lines => lines.map(({ dataset }) => [dataset.from, dataset.to].sort())"
    expanded_ends = page.locator(".map-link").evaluate_all(ends)
    assert [f"node/{NAME}/br-1", f"node/{NAME}/fabric"] in expanded_ends
    page.get_by_role("button", name="Collapse all").click()
    assert sorted(page.locator(".map-link").evaluate_all(ends)) == [
        [f"host/hv{number}", f"node/{NAME}/fabric"] for number in (1, 2, 3)
    ]
    assert find_overlaps(page) == []
    place = center(page, "host/hv2")
    page.mouse.click(*place)
    expect(page.locator(".map-inspector h2")).to_have_text("hv2 host")
    page.mouse.dblclick(*place)
    expect(item(page, "host/hv2")).to_have_class(re.compile("map-frame"))
    assert center(page, "host/hv2") == pytest.approx(place, abs=1)
    page.get_by_role("button", name="Expand all").click()
    assert page.locator(".map-link").evaluate_all(ends) == expanded_ends


def test_a_migrating_endpoint_moves_and_stays_selected(api: ServedTls, open_ui: OpenUi) -> None:
    api.service.migration_views = (
        MigrationView(
            began=datetime.now(UTC),
            id="1",
            topology=NAME,
            entity="nodes/red-1",
            domain="red-1",
            from_host="hv1",
            to_host="hv3",
            outcome=Outcome.UNDER_WAY,
        ),
    )
    red = f"node/{NAME}/red-1"
    page = open_ui(f"map/physical?select={red}")
    expect(page.locator(".map-notices")).to_have_text("red-1 is migrating from hv1 to hv3.")
    assert (drawn(page, ".migrating"), drawn(page, ".receiving")) == ({"red-1"}, {"hv3"})
    save_screenshot(page, "migrating")
    # Stop the animation halfway, so that the test does not depend on the speed of the browser.
    item(page, red).evaluate("""chip => new MutationObserver(() => {
        for (const move of chip.getAnimations()) {
            move.pause();
            move.currentTime = move.effect.getTiming().duration / 2;
        }
    }).observe(chip, { attributeFilter: ['data-host'] })""")
    document = example(NAME)
    next(link for link in document["links"] if "red-1:eth0" in link["ends"])["ends"] = ["red-1:eth0", "br-3"]
    serve(api, document)
    api.service.migration_views = ()
    refresh(page)
    expect(page.locator(".map-inspector")).to_contain_text("Hosthv3")
    source, destination = (item(page, f"host/{name}").bounding_box() for name in ("hv1", "hv3"))
    assert source is not None and destination is not None
    assert source["x"] + source["width"] < center(page, red)[0] < destination["x"]
    item(page, red).evaluate("chip => chip.getAnimations().forEach(move => move.finish())")
    assert destination["x"] < center(page, red)[0] < destination["x"] + destination["width"]
    assert drawn(page, ".selected") == {"red-1"}
    expect(page.locator(".migrating")).to_have_count(0)


def test_a_tenant_sees_only_its_own_endpoints_and_faults(api: ServedTls, open_ui: OpenUi) -> None:
    reason = "<img src=x> has not requested its lease"
    api.service.health_views = tuple(
        fault("vm-interface", f"interfaces/{name}:eth0", reason) for name in ("red-1", "blue-1")
    )
    page = open_ui("map", tenant="red")
    for kind in ("logical", "physical"):
        show_map(page, kind)
        wait_until_drawn(page, ".down", {"red-1"}, set())
        assert drawn(page, ".map-chip") == {"red-1", "red-2", "red-3"}
    item(page, f"node/{NAME}/red-1").click()
    expect(page.locator(".map-inspector")).to_contain_text(f"{reason} Repair it.")
    api.service.health_views = ()
    wait_until_drawn(page, ".down", set(), set())
    show(page, "traffic")
    expect(page.get_by_text("need a token that is not limited to a tenant")).to_be_visible()


def test_dead_tunnels_mark_the_link_of_the_host_that_is_cut_off(api: ServedTls, open_ui: OpenUi) -> None:
    page = open_ui("map/physical")
    pairs = [pair for other in ("hv1", "hv2") for pair in ((other, "hv3"), ("hv3", other))]
    report_from_other_hosts(
        page, api, [fault("tunnel", f"hosts/{b}", f"{a} lost {b}", host=a, name=b) for a, b in pairs]
    )
    wait_until_drawn(page, ".down", set(), {"br-3--fabric"})
    assert drawn(page, ".degraded") == {"hv3", "br-3", "fabric", "red-3", "blue-3"}
    page.get_by_role("button", name="Collapse all").click()
    expect(page.locator(".map-link.down")).to_have_attribute("data-from", "host/hv3")


def test_a_missing_vlan_marks_the_cable_of_the_host_that_lacks_it(api: ServedTls, open_ui: OpenUi) -> None:
    serve(api, example("site"))
    page = open_ui(f"map?select=node/{NAME}/rack")
    pairs = [pair for other in ("hv1", "hv3") for pair in ((other, "hv2"), ("hv2", other))]
    report_from_other_hosts(
        page,
        api,
        [
            fault(
                "vlan",
                f"nodes/rack-br-{a}",
                "VLAN 102 is missing",
                host=a,
                name=f"102 to {b}",
                networks=("db",),
            )
            for a, b in pairs
        ],
    )
    expect(page.locator(".map-inspector")).to_contain_text("degraded VLAN 102 is missing")
    wait_until_drawn(page, ".down", set(), {"rack--rack-br-hv2"})
    assert drawn(page, ".degraded") == {"rack", "rack-br-hv2", "hv2", "db-2"}


def test_a_stopped_dhcp_server_marks_its_network_and_its_host(api: ServedTls, open_ui: OpenUi) -> None:
    api.service.health_views = (fault("dhcp", "networks/red-lan", "dnsmasq is stopped"),)
    page = open_ui("map")
    wait_until_drawn(page, ".degraded", {"red-lan"}, set())
    show_map(page, "physical")
    wait_until_drawn(page, ".degraded", {"hv1"}, set())


def test_a_failed_link_between_bridges_marks_only_that_link(api: ServedTls, open_ui: OpenUi) -> None:
    serve(api, example("two-tenants"))
    cause = f"link:{NAME}/br-a--br-b"
    api.service.health_views = (fault("tunnel", "links/br-a--br-b", "it is down", name="", cause=cause),)
    page = open_ui("map")
    show_map(page, "physical")
    wait_until_drawn(page, ":is(.down, .degraded)", set(), {"br-a--br-b"})
