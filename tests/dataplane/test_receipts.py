"""A member stores a receipt only for its sender, and never in place of a later report."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.database import cluster_hosts
from tests.support.database.clients import Client
from tests.support.waiting import until
from vswitchctl.intent.reports.receipt_collector import ReceiptCollector
from vswitchctl.intent.reports.receipts import Receipt, ReceiptSender
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.hosts import Report
from vswitchctl.pki.directory import Directory

Clients = tuple[Client, Client]


@pytest.fixture(scope="module")
def site() -> Iterator[cluster_hosts.Site]:
    with cluster_hosts.site(1) as made:
        yield made


def version(number: int, hosts: tuple[str, ...] = ("hv1", "hv9")) -> Topology:
    networks = {f"net{number}": {"tenant": "red"}}
    sections = {"hosts": {host: {} for host in hosts}, "tenants": {"red": {}}, "networks": networks}
    return Topology.model_validate({"name": "l", **sections})


@pytest.fixture
def clients(site: cluster_hosts.Site, tmp_path) -> Iterator[Clients]:
    """Return a member, and a host behind the filter. Both have a new topology."""
    pki = site.hosts.issue(tmp_path, "hv9")
    with (
        closing(Client(site.members[0].remote, host="hv1", address="127.0.0.1:1")) as member,
        closing(Client(site.gates, host="hv9", address="127.0.0.1:1", pki_dir=pki)) as host,
    ):
        member.register()
        host.register()
        member.write(version(0), {})
        host.wait_for("l")
        yield member, host
        if "l" in member.read():
            member.delete("l")
        member.report_removed((), {})
        until(lambda: "l" not in host.read(), "the topology is gone")
        host.report_removed((), {})


def generation_of(client: Client) -> int:
    return client.read()["l"].generation


def receipt_of(host: Client, generation: int) -> Receipt:
    row, _ = host.report_row("l")
    return Receipt(topology="l", generation=generation, status="in-sync", reason="", row=row)


def report(clients: Clients, generation: int, status: str) -> None:
    member, host = clients
    host.report("l", generation, status, "")
    until(lambda: member.reports("l").get("hv9") == Report(generation, status, ""), "the member has it")


@pytest.fixture(params=["first report", "later report"])
def receipt(request: pytest.FixtureRequest, clients: Clients) -> Receipt:
    """Return a receipt of hv9 for the current generation."""
    member, host = clients
    if request.param == "later report":
        report(clients, generation_of(member), "in-sync")
        member.write(version(1), {})
    return receipt_of(host, generation_of(member))


def test_a_receipt_is_stored_and_the_host_can_replace_it(clients: Clients, receipt: Receipt) -> None:
    member, _ = clients
    member.store_receipts("l", {"hv9": receipt})
    assert member.reports("l") == {"hv9": Report(receipt.generation, "in-sync", "")}
    report(clients, receipt.generation, "failed")


def test_a_late_receipt_keeps_a_later_report(clients: Clients, receipt: Receipt) -> None:
    member, _ = clients
    report(clients, receipt.generation, "failed")
    member.show_receipts("l", {"hv9": receipt})
    assert member.reports("l") == {"hv9": Report(receipt.generation, "failed", "")}
    member.store_receipts("l", {"hv9": receipt})
    assert member.reports("l") == {"hv9": Report(receipt.generation, "failed", "")}


def test_a_late_receipt_keeps_a_later_report_on_an_older_generation(
    clients: Clients, receipt: Receipt
) -> None:
    """A restored backup takes the generations back."""
    member, _ = clients
    report(clients, receipt.generation - 1, "pending")
    member.store_receipts("l", {"hv9": receipt})
    assert member.reports("l") == {"hv9": Report(receipt.generation - 1, "pending", "")}


@pytest.mark.parametrize("is_destroyed", [False, True])
def test_a_late_receipt_does_not_bring_back_a_removed_host(
    clients: Clients, receipt: Receipt, is_destroyed: bool
) -> None:
    member, host = clients
    if is_destroyed:
        member.delete("l")
    else:
        member.write(version(2, hosts=("hv1",)), {})
    until(lambda: host.applied().get("l", "  ")[1] == "applying", "the host must remove its part")
    host.report_removed((), {})
    until(lambda: "hv9" not in member.reports("l"), "the host has removed its part")
    member.store_receipts("l", {"hv9": receipt})
    assert "hv9" not in member.reports("l")


def test_a_receipt_cannot_change_the_report_of_another_host(clients: Clients) -> None:
    member, _ = clients
    generation = generation_of(member)
    member.report("l", generation, "failed", "")
    member.store_receipts("l", {"hv9": receipt_of(member, generation + 1)})
    assert member.reports("l") == {"hv1": Report(generation, "failed", "")}


def test_a_shown_receipt_is_not_a_stored_report(clients: Clients, receipt: Receipt) -> None:
    member, _ = clients
    stored = dict(member.all_reports()["l"])
    member.show_receipts("l", {"hv9": receipt})
    shown = member.reports("l")["hv9"]
    assert shown.stored < shown.generation == receipt.generation
    assert member.all_reports()["l"] == stored


@contextmanager
def collecting(client: Client, pki: Path) -> Iterator[tuple[ReceiptCollector, ReceiptSender]]:
    sender = ReceiptSender(lambda: None)
    site: Any = client  # A client that has all topologies.
    with closing(ReceiptCollector(client, site, sender, Directory(pki))) as collector:
        yield collector, sender


def test_a_host_may_send_only_the_receipts_that_were_requested(clients: Clients, tmp_path: Path) -> None:
    member, host = clients
    generation = generation_of(member)
    line = receipt_of(host, generation).model_dump_json().encode()
    from_hv9: Any = SimpleNamespace(host="hv9")
    with collecting(member, tmp_path / "none") as (collector, _):
        with pytest.raises(ValueError, match="no receipt was requested"):
            collector.receive(from_hv9, line)
        collector.ask(member.read()["l"])
        collector.receive(from_hv9, line)
        with pytest.raises(ValueError, match="no receipt was requested"):
            collector.receive(from_hv9, line)
        until(lambda: host.applied() == {"l": (generation, "in-sync", "")}, "the receipt is stored")


def test_only_a_member_asks_for_receipts(clients: Clients, tmp_path: Path) -> None:
    for client, is_member in zip(clients, (True, False), strict=True):
        stored = client.read()["l"]
        with collecting(client, tmp_path / "none") as (collector, sender):
            collector.ask(stored)
            assert sender.hand_over("l", Report(stored.generation, "in-sync", ""), None, 0) == is_member
