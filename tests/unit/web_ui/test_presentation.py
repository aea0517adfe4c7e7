"""The views put the important things first, also on a phone, and they link to the manual."""

import re
from collections.abc import Callable
from typing import Any

import pytest
import yaml
from playwright.sync_api import Page, expect

from tests.support.api.served_tls import ServedTls
from tests.support.browser import assert_accessible, card, rows, show
from tests.support.browser_editor import button, changed_lines, preview
from tests.support.browser_forms import fill_form
from tests.support.paths import ROOT, TOPOLOGIES
from tests.support.web_ui_map import item
from vswitchctl.api.examples import EXAMPLES
from vswitchctl.model.views.acls import AclRuleView
from vswitchctl.model.views.health import Health, HealthView
from vswitchctl.model.views.tokens import Role
from vswitchctl.model.views.traffic import HostTraffic, ObservedTraffic

pytestmark = pytest.mark.full

NAME = "three-hosts"
OpenUi = Callable[..., Page]


@pytest.fixture
def site(api: ServedTls) -> None:
    """Serve a site on a physical LAN, with a router and an ACL."""
    document = yaml.safe_load((TOPOLOGIES / "site.yaml").read_text())
    document |= {"name": NAME, "acls": {"web": [{"direction": "in", "action": "allow", "protocol": "icmp"}]}}
    document["nodes"]["db-3"]["interfaces"]["eth0"]["acls"] = ["web"]
    del api.service.all[NAME]
    with api.client(api.secret(role=Role.OPERATOR)) as http:
        headers = {"content-type": "application/yaml"}
        http.put(f"/topologies/{NAME}", content=yaml.safe_dump(document), headers=headers).raise_for_status()
    api.service.rule_views = (AclRuleView(**EXAMPLES["AclRuleView"] | {"topology": NAME}),)


def report_a_drop(page: Page, **fields: Any) -> None:
    drop = ObservedTraffic(
        topology=NAME,
        generation=1,
        to="db-3:eth0",
        verdict="blocked",
        interface="db-3:eth0",
        direction="in",
        reason="blocked by the ACLs of db-3:eth0: no inbound rule allows the packet",
        brief="no inbound rule allows the packet",
        unmatched=True,
        **fields,
    )
    report = HostTraffic(host="hv1", traffic=(drop,)).model_dump()
    page.route("**/api/v1/traffic", lambda route: route.fulfill(json=[report]))


@pytest.mark.usefixtures("site")
@pytest.mark.parametrize("role", [Role.VIEWER, Role.OPERATOR])
def test_only_an_operator_sees_the_buttons_of_forms(open_ui: OpenUi, role: Role) -> None:
    page = open_ui(role=role)
    report_a_drop(page)
    changing = page.get_by_role("button", name=re.compile("^(Add|Allow|Change|Delete|Move) "))
    for address, table in (("acls", "Rules"), ("networks", "Networks"), ("traffic", "Traffic")):
        show(page, address)
        expect(rows(page, table).first).to_be_visible()
        expect(changing.first).to_have_count(int(role is Role.OPERATOR))


@pytest.mark.usefixtures("site")
def test_headers_that_were_not_recorded_do_not_become_any(open_ui: OpenUi) -> None:
    page = open_ui(role=Role.OPERATOR)
    report_a_drop(page, protocol="ip")
    show(page, "traffic")
    button(page, "Allow this traffic").click()
    missing = page.get_by_role("dialog").locator(":is(input, select):invalid")
    expect(missing).to_have_count(2)
    fill_form(page, {"Protocol": "tcp", "Source address or subnet": "10.1.0.0/24"})
    expect(missing).to_have_accessible_name("Ports")


@pytest.mark.usefixtures("site")
def test_a_new_network_gets_its_tenant_and_its_vlan_on_the_lan(open_ui: OpenUi) -> None:
    page = open_ui("networks", role=Role.OPERATOR)
    button(page, "Add network").click()
    fill_form(
        page, {"Name": "guests", "Tenant": "shop", "Subnets": "10.77.0.0/24", "VLAN ID on LAN rack": "177"}
    )
    preview(page)
    expect(changed_lines(page, "added").filter(has_text="tenant: shop")).to_have_count(1)
    expect(changed_lines(page, "added").filter(has_text="guests: 177")).to_have_count(1)


@pytest.mark.usefixtures("site")
def test_a_phone_shows_the_main_text_of_each_row_and_a_readable_map(open_ui: OpenUi) -> None:
    page = open_ui(role=Role.OPERATOR)
    page.set_viewport_size({"width": 390, "height": 800})
    report_a_drop(page, protocol="tcp", port=22)
    for address, table, texts in (
        ("acls", "Rules", ("from group clients", "everything else")),
        ("traffic", "Traffic", ("blocked", "no inbound rule allows the packet", "Allow this traffic")),
    ):
        show(page, address)
        for text in texts:
            expect(rows(page, table).get_by_text(text)).to_be_in_viewport(ratio=1)
        assert_accessible(page)
    show(page, "map")
    label = item(page, f"node/{NAME}/db-3").locator("text").first.bounding_box()
    assert label is not None and label["height"] >= 10


@pytest.mark.usefixtures("site")
def test_an_uplink_shows_its_device_and_its_vlans(open_ui: OpenUi) -> None:
    page = open_ui("map/physical")
    labels = page.locator("#map [data-kind=uplink]").first.locator("> text")
    expect(labels).to_have_text(["eno1", "uplink", re.compile("^VLAN 101")])


def test_events_hide_internal_steps_and_link_only_to_what_exists(open_ui: OpenUi) -> None:
    entities = {"process.failed": "networks/red-lan/br-1", "port.down": "nodes/gone", "link.made": ""}
    place = {"host": "hv1", "topology": NAME, "time": "2026-01-31T12:00:00Z", "message": "it happened"}
    events = [
        {"number": number, "kind": kind, "entity": entity, **place}
        for number, (kind, entity) in enumerate(entities.items())
    ]
    page = open_ui("events")
    page.route("**/api/v1/events:latest?*", lambda route: route.fulfill(json=events))
    objects = rows(page, "Events").locator("[data-label=Object]")
    expect(objects).to_have_text(["gone", "red-lan"])
    page.get_by_label("Show internal steps (1)").check()
    expect(objects).to_have_text([NAME, "gone", "red-lan"])
    expect(objects.get_by_role("link")).to_have_text([NAME, "red-lan"])
    objects.get_by_role("link", name="red-lan").click()
    expect(page.locator("h1")).to_have_text("red-lan")


def test_views_and_remedies_link_to_their_pages(open_ui: OpenUi, api: ServedTls) -> None:
    fields = {"topology": NAME, "host": "hv1", "name": "part", "health": Health.DOWN, "remedy": "Repair it."}
    api.service.health_views = tuple(
        HealthView(kind=kind, reason=f"{kind} is down", cause=kind, **fields) for kind in ("dhcp", "switch")
    )
    page = open_ui()
    for kind, name in (("dhcp", "set-up-dhcp"), ("switch", "troubleshoot")):
        link = card(page, "Problems").locator("li", has_text=f"{kind} is down").get_by_text("Read more")
        expect(link).to_have_attribute("href", f"/manual/how-to/{name}.html")
    for address, name in (("routers", "route-between-networks"), ("routers/nat", "set-up-nat")):
        show(page, address)
        expect(page.get_by_role("link", name="Manual")).to_have_attribute(
            "href", f"/manual/how-to/{name}.html"
        )


@pytest.mark.quick
def test_the_manual_has_every_page_to_which_the_web_ui_links() -> None:
    source = (ROOT / "vswitchctl/web_ui/src/state/manual.ts").read_text()
    pages = set(re.findall(r'"((?:how-to|concepts|reference)/[^"]+)"', source))
    assert "how-to/troubleshoot" in pages
    assert [page for page in sorted(pages) if not (ROOT / "docs" / f"{page}.md").is_file()] == []
