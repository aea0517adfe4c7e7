"""After random faults, the header, the lists and both maps agree with `status` and with real pings."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import combinations
from random import Random

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.browser import FAILED_REQUEST, card, lab_ui, open_page, rows, show
from tests.support.lab.labs import Lab
from tests.support.paths import TOPOLOGIES
from tests.support.web_ui_map import drawn
from vswitchctl.runtime.time_scale import scaled

SEED = 7
AGREEMENT_TIMEOUT = scaled(90)
ALARMS = ("down", "degraded", "unknown", "at risk")

# The daemon of hv1 serves the web UI, so it keeps running.
FAULTS = [
    *(("link", host) for host in ("hv1", "hv2", "hv3")),
    *(("link", *pair) for pair in combinations(("hv1", "hv2", "hv3"), 2)),
    *((kind, host) for kind in ("daemon", "mgmt", "host") for host in ("hv2", "hv3")),
]


def choose_cases() -> list[tuple[tuple[str, ...], ...]]:
    """Return one fault of each kind, and pairs of faults that leave the database its majority."""
    random = Random(SEED)
    by_kind = {(fault[0], len(fault)): fault for fault in random.sample(FAULTS, len(FAULTS))}
    pairs = [pair for pair in combinations(FAULTS, 2) if pair[0][0] == "link"]
    all_cut_off = ("link", "hv1", "hv2"), ("host", "hv3")
    return [*((fault,) for fault in by_kind.values()), all_cut_off, *random.sample(pairs, 3)]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with Lab(TOPOLOGIES / "three-hosts.yaml").running() as running:
        yield running


@pytest.fixture(scope="module")
def page(browser: Browser, lab: Lab) -> Iterator[Page]:
    with lab_ui(lab.name) as link, open_page(browser, link, expected=[FAILED_REQUEST]) as opened:
        yield opened


def ping_pairs(lab: Lab) -> dict[tuple[str, str], bool]:
    def answers(pair: tuple[int, int]) -> bool:
        ping = "ping", "-c3", "-i0.2", "-W1", f"10.30.1.1{pair[1]}"
        return lab.succeeds(f"hv{pair[0]}", "ip", "netns", "exec", f"red-{pair[0]}", *ping)

    pairs = list(combinations((1, 2, 3), 2))
    with ThreadPoolExecutor() as threads:
        return {
            (f"red-{a}", f"red-{b}"): ok
            for (a, b), ok in zip(pairs, threads.map(answers, pairs), strict=True)
        }


def read_list(page: Page, view: str, label: str) -> dict[str, str]:
    show(page, view)
    expect(rows(page, label).first).to_be_visible()
    cells = rows(page, label).evaluate_all(
        "rows => rows.map(row => [...row.cells].map(cell => cell.innerText))"
    )
    return {name: health for name, health, *_ in cells}


def read_map(page: Page, kind: str) -> dict[str, str]:
    show(page, f"map/{kind}")
    expect(page.get_by_label(f"{kind.capitalize()} map")).to_be_visible()
    return {name: state for state in ALARMS for name in drawn(page, "." + state.replace(" ", "-"))}


def check_agreement(page: Page, lab: Lab, *, has_fault: bool) -> None:
    status = lab.api("hv1", "/status")
    assert status["healthy"] != has_fault, status["problems"]
    show(page, "overview")
    expect(page.locator(".headline")).to_be_visible()
    assert page.locator("#health.bad").count() == has_fault
    severities = card(page, "Problems").locator("li > .badge").all_inner_texts()
    assert severities == [problem["severity"] for problem in status["problems"]]

    hosts = read_list(page, "hosts", "Hosts")
    endpoints = read_list(page, "vms", "VMs")
    networks = read_list(page, "networks", "Networks")
    listed = hosts | endpoints | networks
    assert all(listed.values()) and len(listed) == 10, listed
    for kind, shown in (("physical", hosts | endpoints), ("logical", endpoints | networks)):
        marks = read_map(page, kind)
        assert {name: marks.get(name, "ok") for name in shown} == shown, f"the {kind} map differs"

    silent = {problem["hosts"][0] for problem in status["problems"] if problem["kind"] == "host"}
    assert {name for name, state in hosts.items() if state == "down"} == silent, hosts
    assert any(state != "ok" for state in hosts.values()) == has_fault, hosts
    pings = ping_pairs(lab)
    for (a, b), answers in pings.items():
        states = {endpoints[a], endpoints[b]}
        if answers:
            assert states.isdisjoint({"down", "degraded"}), f"{a} reaches {b}, but they are {states}"
        else:
            assert states != {"ok"} and networks["red-lan"] != "ok", f"{a} does not reach {b}: {listed}"
    assert has_fault or (all(pings.values()) and set(listed.values()) == {"ok"}), listed


def wait_for_agreement(page: Page, lab: Lab, *, has_fault: bool) -> None:
    """Wait until the answers agree twice in a row, because the hosts notice a fault one after another."""
    deadline = time.monotonic() + AGREEMENT_TIMEOUT
    while True:
        try:
            for _ in range(1 + has_fault):
                check_agreement(page, lab, has_fault=has_fault)
            return
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            page.wait_for_timeout(1000)


@pytest.mark.parametrize("faults", choose_cases(), ids=lambda faults: "+".join(map("-".join, faults)))
def test_the_web_ui_agrees_with_the_status_and_with_pings(page: Page, lab: Lab, faults) -> None:
    wait_for_agreement(page, lab, has_fault=False)
    try:
        for fault in faults:
            lab.ok("fail", *fault)
        wait_for_agreement(page, lab, has_fault=True)
    finally:
        lab.ok("heal")
