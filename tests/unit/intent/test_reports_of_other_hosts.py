"""A host writes its own rows, so a false or malformed row must not harm the hosts that read it."""

import pytest

from tests.support.api.served_tls import host_files
from tests.support.database.clients import connect
from tests.support.database.intent_server import unclustered_server
from tests.support.samples.migration_views import CAME
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.errors import Unreachable
from vswitchctl.intent.reports.migration_rows import MigrationRows
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.topology.load import load_text

__all__ = ["connect"]

server = unclustered_server

SITE = """
name: t
hosts: {hv1: {address: 192.0.2.1/24}, hv2: {address: 192.0.2.2/24}, hv3: {address: 192.0.2.3/24}}
nodes: {fabric: {kind: overlay, hosts: all, encryption: none}}
"""


@pytest.mark.parametrize(("reporter", "counts"), [("hv1", True), ("hv2", True), ("hv3", False)])
def test_only_the_ends_of_a_tunnel_can_report_it_as_failed(connect, reporter, counts):
    for host in ("hv1", "hv2", "hv3"):
        connect(host=host).register()
    connect().write(load_text(SITE).require(), {})
    connect(host=reporter).report_tunnels(frozenset({("t", "br-hv1", "br-hv2")}))
    assert connect().read()["t"].failed == ({("br-hv1", "br-hv2")} if counts else set())
    assert connect().foreign_tunnel_reports() == ([] if counts else [("hv3", "t", "br-hv1", "br-hv2")])


@pytest.mark.parametrize(
    "address", ["127.0.0.1:x", "127.0.0.1:99999999999999999999", "[::1", "\x00", "a..b:1", "xn--:1", ":", "/"]
)
def test_a_host_with_a_malformed_address_is_unreachable(address, tmp_path):
    pki = host_files(tmp_path, "hv1")
    hosts = {"hv2": StoredHost("hv2", "0.9.0", address=address)}
    with pytest.raises(Unreachable, match=r"host 'hv2' (has registered|does not reply)"):
        Peers("hv1", lambda: hosts, pki).ask("hv2", PeerRequest("/api/v1/hosts"))


def test_a_migration_record_without_a_time_zone_is_skipped():
    record = CAME
    naive = record.model_copy(update={"began": record.began.replace(tzinfo=None)})
    rows = (("hv1", "good", record.model_dump_json()), ("hv2", "bad", naive.model_dump_json()))
    assert [found.id for found in MigrationRows(rows, {}).records()] == ["good"]
