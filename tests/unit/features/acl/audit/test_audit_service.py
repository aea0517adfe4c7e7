"""A host that does not reply never makes a record look complete or cleared."""

from concurrent.futures import Future
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from tests.support.scenarios.audit import DENY_ALL, tiers
from vswitchctl.errors import NotFound, Unreachable
from vswitchctl.features.acl.audit.service import AuditService
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.topology.load import load_text


@pytest.fixture
def hosts() -> set[str]:
    return {"hv1", "hv2"}


@pytest.fixture
def service(tmp_path: Path, hosts: set[str]) -> AuditService:
    stored = SimpleNamespace(topology=load_text(yaml.safe_dump(tiers(db=DENY_ALL))).require(), hosts=hosts)
    store, reply = SimpleNamespace(read=lambda: {"tiers": stored}), Future()
    reply.set_exception(Unreachable("the request timed out"))
    peers = SimpleNamespace(
        host="hv1",
        registered=lambda: dict.fromkeys(("hv1", "hv2")),
        ask_all=lambda _, hosts: dict.fromkeys(hosts, reply),
    )
    return AuditService(store, store, SimpleNamespace(snapshot=Snapshot), None, peers, tmp_path)


def test_a_silent_host_is_reported(service: AuditService) -> None:
    view = service.read("tiers/db:eth0", wide=False)
    assert view.missing_hosts == {"hv2": "the request timed out"}
    assert "lacks the traffic on host 'hv2'" in view.warnings[0]
    with pytest.raises(Unreachable, match="host 'hv2': the request timed out"):
        service.clear("db")


@pytest.mark.parametrize("hosts", [{"hv1", "hv3"}])
def test_an_unregistered_host_is_reported(service: AuditService) -> None:
    view = service.read("tiers/db:eth0", wide=False)
    assert view.missing_hosts == {"hv3": "the host is not registered in the cluster"}
    assert "lacks the traffic on host 'hv3'" in view.warnings[0]


@pytest.mark.parametrize("name", ["", "bd", "other/db", "db:eth1"])
def test_an_unknown_endpoint_is_refused(service: AuditService, name: str) -> None:
    with pytest.raises(NotFound):
        service.read(name, wide=False)
