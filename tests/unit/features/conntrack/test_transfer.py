"""A host sends the connections of a zone only to a host that expects the same holder."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.samples.shared_zone import two_hosts
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.errors import NotFound
from vswitchctl.features.conntrack import transfer
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.topology.queries.number_holders import holder_of

HOLDERS = {
    tenant: holder_of(two_hosts(tenant).topology, "interfaces/red1:eth0") for tenant in ("red", "green")
}


def send(monkeypatch: pytest.MonkeyPatch, declared: str, installed: str, identity: str) -> tuple[str, ...]:
    table = SimpleNamespace(read=lambda zone: frozenset({f"an entry of zone {zone}"}))
    monkeypatch.setattr(transfer, "connection_table", lambda *_: table)
    loop = SimpleNamespace(snapshot=lambda: Snapshot(holders=InstalledHolders({1: HOLDERS[installed]})))
    sender = transfer.ConnectionSender(lambda: {"lan": two_hosts(declared)}, loop, Unixctl(Path("/none")))
    return sender.leaving("lan", "red1:eth0", "", identity).lines


@pytest.mark.parametrize("identity", [HOLDERS["red"].identity, ""], ids=["this release", "0.8.0"])
def test_the_holder_of_a_zone_gets_its_connections(monkeypatch: pytest.MonkeyPatch, identity: str) -> None:
    assert send(monkeypatch, "red", "red", identity) == ("an entry of zone 1",)


@pytest.mark.parametrize("declared", ["red", "green"], ids=["the database lags", "the switch lags"])
def test_a_lagging_host_does_not_send_a_former_holders_connections(
    monkeypatch: pytest.MonkeyPatch, declared: str
) -> None:
    with pytest.raises(NotFound):
        send(monkeypatch, declared, "red", HOLDERS["green"].identity)


@pytest.mark.parametrize(("later_pid", "gone"), [("7", ("entry",)), ("8", ())], ids=["ended", "restarted"])
def test_connections_that_a_restarted_switch_has_lost_are_not_gone(monkeypatch, tmp_path, later_pid, gone):
    entries = {"entry"}
    table = SimpleNamespace(read=lambda zone: frozenset(entries))
    monkeypatch.setattr(transfer, "connection_table", lambda *_: table)
    loop = SimpleNamespace(snapshot=lambda: Snapshot(holders=InstalledHolders({1: HOLDERS["red"]})))
    sender = transfer.ConnectionSender(lambda: {"lan": two_hosts("red")}, loop, Unixctl(tmp_path))
    pidfile = tmp_path / "ovs-vswitchd.pid"
    pidfile.write_text("7")
    first = sender.leaving("lan", "red1:eth0", "")

    entries.clear()
    pidfile.write_text(later_pid)

    assert sender.leaving("lan", "red1:eth0", first.reading).gone == gone
